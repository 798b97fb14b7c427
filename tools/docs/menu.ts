/** Builds the site's menu from the outline of the manual and the package's entry points. */
import type { DefaultTheme } from 'vitepress';
import { API } from './api.ts';
import type { Outline } from './outline.ts';
import { pageOf } from './paths.ts';

type Item = DefaultTheme.SidebarItem;

/** Returns the menu. `pages` has the Markdown of each page, whose first heading becomes its entry. */
export function menuOf(outline: Outline, pages: ReadonlyMap<string, string>, entryPoints: readonly string[]): Item[] {
  const itemOf = (path: string): Item => {
    const title = /^# (.+)/m.exec(pages.get(path) ?? '')?.[1] ?? path;
    // The theme inserts the text as HTML.
    return { text: title.replaceAll('`', '').replaceAll('<', '&lt;'), link: `/${pageOf(path)}.html` };
  };
  return [
    { items: outline.start.map(itemOf) },
    ...Array.from(outline.sections, ([text, paths]) => ({ text, collapsed: true, items: paths.map(itemOf) })),
    {
      text: 'Exported names',
      collapsed: true,
      items: entryPoints.map((name) => ({ text: name, link: `/${API}/${name}/README.html` })),
    },
  ];
}
