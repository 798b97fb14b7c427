/** Derives the order and the sections of the site's navigation from the manual's index. */
import { dirname, join } from 'node:path/posix';

export const INDEX = 'docs/README.md';

/** The pages of the navigation, as paths from the repository's root. */
export interface Outline {
  /** The pages that precede all sections. */
  readonly start: readonly string[];
  /** The pages of each section, by its title. */
  readonly sections: ReadonlyMap<string, readonly string[]>;
}

const TABLE_ROW = /^\|.*$/gm;
const LIST_ITEM = /^- .*(\n +\S.*)*/gm;

function linkedPages(markdown: string): string[] {
  return Array.from(markdown.matchAll(/\]\(([^):#]+\.md)[#)]/g), ([, path = '']) => join(dirname(INDEX), path));
}

/**
 * Places each page that `index` links to, and each of `manualPages`, exactly once. A section consists of the links in
 * its list, or in its text if it has neither a list nor a table. Other links outside tables go to the start. A page
 * that still has no place joins the last section that begins with a page of its folder.
 */
export function outlineOf(index: string, manualPages: readonly string[]): Outline {
  const start = ['README.md', INDEX];
  const placed = new Set(start);
  const claim = (paths: readonly string[]): string[] => paths.filter((path) => !placed.has(path) && placed.add(path));
  const sections = new Map<string, string[]>();
  for (const section of index.split(/^## /m).slice(1)) {
    const list = section.match(LIST_ITEM)?.join('\n') ?? (section.match(TABLE_ROW) ? '' : section);
    const pages = claim(linkedPages(list));
    if (pages.length > 0) sections.set(section.slice(0, section.indexOf('\n')), pages);
  }
  start.push(...claim(linkedPages(index.replace(TABLE_ROW, ''))));
  for (const path of claim(manualPages.toSorted())) {
    const siblings = [...sections.values()].findLast(([first = '']) => dirname(first) === dirname(path));
    (siblings ?? start).push(path);
  }
  return { start, sections };
}
