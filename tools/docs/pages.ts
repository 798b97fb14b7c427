/** Collects the files of the repository that the site shows, and turns them into Markdown. */
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { basename, extname, join } from 'node:path';
import { IMAGE, targetOf } from './paths.ts';

/** The highlighter's language for each file extension. Other files are shown as plain text. */
const LANGUAGES: Readonly<Record<string, string>> = {
  '.conf': 'nginx',
  '.html': 'html',
  '.js': 'js',
  '.json': 'json',
  '.mjs': 'js',
  '.py': 'python',
  '.service': 'ini',
  '.sh': 'sh',
  '.sql': 'sql',
  '.timer': 'ini',
  '.ts': 'ts',
  '.yaml': 'yaml',
  '.yml': 'yaml',
};

const CODE = /(`+)[\s\S]*?\1/g;
const LINK = /(?:\]\(|^\[[^\]]+\]: +)([^\s)]+)/gm;

export interface Sources {
  /** The Markdown of each page, by the path of its file or folder. */
  readonly pages: ReadonlyMap<string, string>;
  readonly images: readonly string[];
}

/** Returns the Markdown of a page: the entries of a folder, a Markdown file itself, or the code in any other file. */
function markdownOf(root: string, path: string): string {
  const file = join(root, path);
  if (statSync(file).isDirectory()) {
    const names = readdirSync(file).filter((name) => !name.startsWith('.') && name !== 'node_modules');
    return `# ${path}/\n\n${names.map((name) => `- [${name}](${basename(path)}/${name})\n`).join('')}`;
  }
  const text = readFileSync(file, 'utf8');
  if (path.endsWith('.md')) return text;
  const fence = '`````';
  return `# ${path}\n\n${fence}${LANGUAGES[extname(path)] ?? 'text'}\n${text.trimEnd()}\n${fence}\n`;
}

/**
 * Collects `paths` and everything below `root` that they link to. Linked source files become pages too, because a
 * browser would download a plain copy instead of showing it. Missing files are left to the check of the built site.
 */
export function collectSources(root: string, paths: readonly string[]): Sources {
  const pages = new Map<string, string>();
  const wanted = new Set(paths);
  const images: string[] = [];
  for (const path of wanted) {
    if (path.startsWith('..') || path === '.' || !existsSync(join(root, path))) continue;
    if (IMAGE.test(path)) {
      images.push(path);
      continue;
    }
    const markdown = markdownOf(root, path);
    pages.set(path, markdown);
    for (const [, link = ''] of markdown.replace(CODE, '').matchAll(LINK)) wanted.add(targetOf(link, path) ?? path);
  }
  return { pages, images };
}
