/** Decides what the search index contains for each page. */
import type { DefaultTheme } from 'vitepress';
import { INDEX } from '../outline.ts';
import { targetOf } from '../paths.ts';
import { INDEX_OPTIONS } from './terms.ts';

/** VitePress hands the index only the text of a section, so the keywords travel in that text, between these brackets. */
const KEYWORDS = /⟦[^⟧]*⟧/g;
const FIRST_CELL = /(<tr>\s*<td[^>]*>)(.*?)(?=<\/td>)/g;
/** Headings such as "Parameters" in the API reference do not start a section of their own. */
const MINOR_HEADING = /<h[4-6] .*/g;
const LINK = /\[([^\]]*)\]\(([^)]*)\)/g;

/** Returns the words with which the manual's index describes the page at `path`. */
function descriptionOf(index: string, path: string): string {
  const descriptions = (index.match(/^(\||- ).*/gm) ?? []).flatMap((line) => {
    const links = [...line.matchAll(LINK)];
    const own = links.filter(([, , link = '']) => targetOf(link, INDEX) === path);
    return own.map(([, text]) => `${text} ${line.replace(LINK, '')}`);
  });
  return descriptions.join(' ').replace(/[<>]/g, ' ');
}

function extractField(section: Record<string, string>, field: string): string {
  return (field === 'keywords' ? section.text?.match(KEYWORDS)?.join(' ') : section[field]) as string;
}

/**
 * Returns the options of the local search. The keywords of a section are the first cells of its tables, which name what
 * their rows define. Those of a page's first section include the page's description in `index`.
 */
export function searchOptionsOf(index: string): DefaultTheme.LocalSearchOptions {
  return {
    miniSearch: { options: { ...INDEX_OPTIONS, extractField } },
    _render: (markdown, env, md) =>
      md
        .render(markdown, env)
        .replace(MINOR_HEADING, (heading) => (env.relativePath.startsWith('api/') ? '' : heading))
        .replace(FIRST_CELL, '$1⟦$2⟧')
        .replace('</h1>', () => `</h1>⟦${descriptionOf(index, env.relativePath)}⟧`),
  };
}
