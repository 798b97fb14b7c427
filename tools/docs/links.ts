/** Finds the broken links and anchors in a built site. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { targetOf } from './paths.ts';

const LINK = /<(?:a|img|link|script)\b[^>]* (?:href|src)="(?![a-z][\w+.-]*:|\/\/)([^"]*)"/g;

/** Returns `PAGE: LINK` for each local link in `site` that leads to a missing file or anchor. */
export function findBrokenLinks(site: string): string[] {
  const files = readdirSync(site, { recursive: true, encoding: 'utf8' });
  const texts = new Map(
    files.map((file) => [file, file.endsWith('.html') ? readFileSync(join(site, file), 'utf8') : '']),
  );
  const broken = new Set<string>();
  for (const [page, html] of texts) {
    for (const [, link = ''] of html.matchAll(LINK)) {
      const [, anchor] = link.split('#');
      const target = texts.get(targetOf(link, page) ?? page);
      if (!target?.includes(anchor ? ` id="${decodeURIComponent(anchor)}"` : '')) broken.add(`${page}: ${link}`);
    }
  }
  return [...broken];
}
