/** Reads the README, the pages of docs/ and the files of examples/. */
import { existsSync, globSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));

export interface CodeBlock {
  readonly language: string;
  readonly code: string;
}

/** Returns the paths of the README and of all pages, relative to the checkout. */
export function manualPages(): string[] {
  return ['README.md', ...globSync('docs/**/*.md', { cwd: ROOT }).sort()];
}

export function exampleFiles(): string[] {
  return globSync('examples/**', { cwd: ROOT })
    .filter((path) => statSync(join(ROOT, path)).isFile())
    .sort();
}

/** Reads a file of the checkout. */
export function readText(path: string): string {
  return readFileSync(join(ROOT, path), 'utf8');
}

export function codeBlocks(page: string): CodeBlock[] {
  const matches = readText(page).matchAll(/^ *```(\w*)\n(.*?)^ *```$/gms);
  return [...matches].map(([, language = '', code = '']) => ({ language, code }));
}

/** Returns the relative links of `page` whose file or heading does not exist in `folder`. */
export function brokenLinks(folder: string, page: string): string[] {
  const path = join(folder, page);
  const links = [...readFileSync(path, 'utf8').matchAll(/\]\(([^)\s]+)\)/g)].map(([, link = '']) => link);
  return links.filter((link) => !/^https?:/.test(link) && !resolves(path, link));
}

function resolves(path: string, link: string): boolean {
  const [file = '', anchor] = link.split('#');
  const target = file === '' ? path : join(dirname(path), file);
  return existsSync(target) && (anchor === undefined || anchorsOf(readFileSync(target, 'utf8')).includes(anchor));
}

function anchorsOf(text: string): string[] {
  return [...text.matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  );
}
