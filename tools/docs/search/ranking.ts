/** Ranks the pages that match a query, and picks the best section of each. */
import type MiniSearch from 'minisearch';
import type { SearchOptions, SearchResult } from 'minisearch';
import { synonymsOf } from './synonyms.ts';
import { termsOf } from './terms.ts';

/** The weight of a page is that of the first pattern that matches its address. */
const PAGE_WEIGHTS: readonly (readonly [RegExp, number])[] = [
  [/^\/docs\/(README|reference\/benchmarks)\./, 0.4],
  // These pages cover many everyday subjects that their headings do not name.
  [/^\/docs\/(guide\/(client|locks|recipes|service)|operations\/cluster|reference\/(api|errors))\./, 1.15],
  [/^\/docs\/(guide|operations)\//, 1],
  [/^\/docs\/reference\//, 0.85],
  [/^\/#/, 0.7],
  [/^\/(examples|CONTRIBUTING)/, 0.4],
  [/^\/api\//, 0.17],
  [/^/, 0.3],
];

/** A query in the form of an error code or a flag favours the pages that list all of them. */
const LISTS: readonly (readonly [query: RegExp, page: RegExp])[] = [
  [/\bKV_/i, /\/reference\/errors\./],
  [/(^|\s)--\w|\bKEYVAL_[A-Z]/, /\/reference\/(configuration|cli)\./],
];
const LIST_WEIGHT = 3;
const SYNONYM_WEIGHT = 0.6;
/** Each further section of a page counts for this share of the previous one. */
const SECTION_DECAY = 0.5;

/** The options for a single term, which is already stemmed. */
const TERM_OPTIONS: SearchOptions = {
  tokenize: (term) => [term],
  processTerm: (term) => term,
  boost: { title: 2, titles: 1, keywords: 1.3, text: 1 },
  // A section with a long table is no worse an answer than a short one, so its length counts less than by default.
  bm25: { k: 1.2, b: 0.35, d: 0.3 },
  weights: { prefix: 0.12, fuzzy: 0.3 },
};

/** Finds the sections with a term, a longer form of it or a synonym. If there are none, it allows for a typo. */
function findTerm(index: MiniSearch, term: string): SearchResult[] {
  const matches = index.search(term, { ...TERM_OPTIONS, prefix: term.length > 2 });
  const synonyms = synonymsOf(term).flatMap((synonym) =>
    index.search(synonym, { ...TERM_OPTIONS, boostTerm: () => SYNONYM_WEIGHT }),
  );
  const all = [...matches, ...synonyms].sort((a, b) => b.score - a.score);
  return all.length > 0 ? all : index.search(term, { ...TERM_OPTIONS, fuzzy: 0.25 });
}

/** Returns the matching sections, best first. A section loses much of its score for each term that it lacks. */
function findSections(index: MiniSearch, terms: readonly string[]): SearchResult[] {
  const sections = new Map<string, SearchResult>();
  for (const term of terms) {
    for (const { id, score, match, ...fields } of findTerm(index, term)) {
      const section: SearchResult = sections.get(id) ?? { ...fields, id, score: 0, match: {}, queryTerms: [] };
      if (section.queryTerms.includes(term)) continue;
      section.queryTerms.push(term);
      section.score += score;
      Object.assign(section.match, match);
      sections.set(id, section);
    }
  }
  for (const section of sections.values()) section.score *= section.queryTerms.length / terms.length;
  return [...sections.values()].sort((a, b) => b.score - a.score);
}

/** Returns a weight from 1 to 2, by the share of the words in a page's title that the query contains. */
function titleWeightOf({ title, titles }: SearchResult, terms: readonly string[]): number {
  const words = termsOf(titles[0] ?? title);
  return 1 + (words.filter((word) => terms.includes(word)).length / Math.max(words.length, 1)) ** 2;
}

function pageWeightOf(address: string, query: string): number {
  const weight = PAGE_WEIGHTS.find(([pattern]) => pattern.test(address))?.[1] ?? 1;
  return LISTS.some(([form, page]) => form.test(query) && page.test(address)) ? weight * LIST_WEIGHT : weight;
}

/** Returns one result for each matching page, best first. */
export function search(index: MiniSearch, query: string): SearchResult[] {
  const terms = termsOf(query);
  const pages = Map.groupBy(findSections(index, terms), ({ id }) => id.split('#')[0]);
  return Array.from(pages.values(), (sections) => {
    const best = sections[0] as SearchResult;
    const total = sections.reduce((sum, { score }, rank) => sum + score * SECTION_DECAY ** rank, 0);
    return { ...best, score: total * pageWeightOf(best.id, query) * titleWeightOf(best, terms) };
  }).sort((a, b) => b.score - a.score);
}
