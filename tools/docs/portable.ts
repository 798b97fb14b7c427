/**
 * Makes a built page work below any URL prefix and from the disk. VitePress writes absolute addresses and loads ES
 * modules, which browsers block under file://. So the scripts are built for SystemJS, which uses ordinary script tags.
 */
import { dirname, relative } from 'node:path/posix';

/** The path of SystemJS in the site. */
export const LOADER = 'assets/system.js';

/** Rewrites the HTML of the page at `path`. It also sets the global `siteBase` to the path of the site's root URL. */
export function makePortable(html: string, path: string): string {
  const root = `${relative(dirname(path), '.') || '.'}/`;
  const start = (app: string): string =>
    `<script src="/${LOADER}"></script><script>siteBase = new URL('${root}', location.href).pathname;` +
    `addEventListener('DOMContentLoaded', () => System.import('${root}${app}'))</script>`;
  return html
    .replace(/<link rel="modulepreload"[^>]*>\s*/g, '')
    .replace(/<script type="module" src="\/(assets\/app\.[^"]*)"><\/script>/, (_, app) => start(app))
    .replaceAll('<script type="module" ', '<script ')
    .replace(/(<a\b[^>]* href=")\/"/g, '$1/index.html"')
    .replace(/(<(?:a|link|script)\b[^>]* (?:href|src)=")\/(?!\/)/g, `$1${root}`);
}
