/** Maps the files of the repository, and the links between them, to the pages of the site. */
import { dirname, join, relative } from 'node:path/posix';

export const IMAGE: RegExp = /\.(gif|jpe?g|png|svg|webp)$/;

/** Returns the path of the page that shows a file or folder, without an extension. The README is the home page. */
export function pageOf(path: string): string {
  return path === 'README.md' || path === '.' ? 'index' : path.replace(/\.md$/, '');
}

/** Returns the path that a link in the file `from` leads to, or undefined for an external link or a mere anchor. */
export function targetOf(link: string, from: string): string | undefined {
  const [path = ''] = link.split(/[#?]/);
  if (path === '' || /^([a-z][\w+.-]*:|\/\/)/i.test(path)) return undefined;
  return join(path.startsWith('/') ? '.' : dirname(from), decodeURI(path)).replace(/\/$/, '');
}

/** Translates a link that works on GitHub in the file `from` into a relative link that works in the site. */
export function siteLinkOf(link: string, from: string): string {
  const target = targetOf(link, from);
  if (target === undefined) return link;
  const file = IMAGE.test(target) ? target : `${pageOf(target)}.html`;
  return encodeURI(relative(dirname(from), file)) + (/#.*/.exec(link)?.[0] ?? '');
}
