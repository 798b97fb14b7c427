/** Turns files of the repository into pages of the site. */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { extname, join, relative } from 'node:path';
import { type Converter, DocumentReflection, MinimalSourceFile, normalizePath, type ProjectReflection } from 'typedoc';

export const ROOT: string = join(import.meta.dirname, '../..');

/** The highlighter's language for each file extension. Other files are shown as plain text. */
export const LANGUAGES: Readonly<Record<string, string>> = {
  '.js': 'javascript',
  '.json': 'json',
  '.mjs': 'javascript',
  '.py': 'python',
  '.service': 'ini',
  '.sh': 'bash',
  '.sql': 'sql',
  '.ts': 'typescript',
  '.yaml': 'yaml',
  '.yml': 'yaml',
};

const IMAGE = /\.(gif|jpe?g|png|svg|webp)$/;

/** Returns the Markdown of a page: the entries of a folder, a Markdown file itself, or the code in any other file. */
function markdownOf(path: string): MinimalSourceFile {
  const file = normalizePath(join(ROOT, path));
  if (statSync(file).isDirectory()) {
    const names = readdirSync(file).filter((name) => !name.startsWith('.') && name !== 'node_modules');
    const list = names.map((name) => `- [${name}](${name})`).join('\n');
    return new MinimalSourceFile(`# ${path}/\n\n${list}`, normalizePath(join(file, 'README.md')));
  }
  const text = readFileSync(file, 'utf8');
  // Unlike GitHub, typedoc collapses the first run of hyphens in a heading's anchor, so the links must do the same.
  if (path.endsWith('.md')) return new MinimalSourceFile(text.replace(/(\]\([^):#]*#[\w-]*?)--+/g, '$1-'), file);
  const fence = '`````';
  return new MinimalSourceFile(
    `# ${path}\n\n${fence}${LANGUAGES[extname(path)] ?? 'text'}\n${text.trimEnd()}\n${fence}`,
    file,
  );
}

/**
 * Adds a page for each of `paths` and for everything that they link to, and returns the pages by path. Linked source
 * files become pages too, because a browser would download a plain copy instead of showing it.
 */
export function addPages(
  converter: Converter,
  project: ProjectReflection,
  paths: readonly string[],
): Map<string, DocumentReflection> {
  const pages = new Map<string, DocumentReflection>();
  const wanted = new Set(paths);
  for (const path of wanted) {
    const source = markdownOf(path);
    const { content } = converter.parseRawComment(source, project.files);
    const title = /^# (.+)/m.exec(source.text)?.[1]?.replaceAll('`', '') ?? path;
    const page = new DocumentReflection(title, project, content, { path });
    project.addChild(page);
    project.registerReflection(page, undefined, normalizePath(join(ROOT, path)));
    // A link to a folder may end with a slash.
    project.files.registerReflectionPath(normalizePath(join(ROOT, path, '/')), page);
    pages.set(path, page);
    for (const file of project.files.getMediaPaths()) if (!IMAGE.test(file)) wanted.add(relative(ROOT, file));
  }
  return pages;
}

/** Returns the path, from the repository's root, of the file that a page shows. */
export function pathOf(page: DocumentReflection): string {
  return page.frontmatter.path as string;
}
