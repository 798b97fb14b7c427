/**
 * Builds the site in the folder that its argument names. It needs the packages of this folder, so tools/docs.ts installs
 * them and then starts it. VitePress works on a temporary copy of the pages.
 */
import {
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  mkdtempDisposableSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { build } from 'vitepress';
import { API, entryPointsOf, writeApiPages } from './api.ts';
import { findBrokenLinks } from './links.ts';
import { menuOf } from './menu.ts';
import { INDEX, outlineOf } from './outline.ts';
import { collectSources } from './pages.ts';
import { pageOf } from './paths.ts';
import { LOADER } from './portable.ts';

const ROOT = join(import.meta.dirname, '../..');
/** A folder with one of these files holds a site that this program, or its version with TypeDoc's theme, has built. */
const SITE_MARKERS = [LOADER, 'assets/navigation.js'];

const here = (path: string): string => join(import.meta.dirname, path);

/** Writes the manual, the files that it links to, and the configuration of VitePress to `project`. */
function writeProject(project: string): void {
  const write = (path: string, content: string | Buffer): void => {
    mkdirSync(dirname(join(project, path)), { recursive: true });
    writeFileSync(join(project, path), content);
  };
  const index = readFileSync(join(ROOT, INDEX), 'utf8');
  const outline = outlineOf(index, globSync('docs/**/*.md', { cwd: ROOT }));
  const { pages, images } = collectSources(ROOT, [outline.start, ...outline.sections.values(), 'CHANGELOG.md'].flat());
  for (const [path, markdown] of pages) write(`${pageOf(path)}.md`, markdown);
  for (const path of images) write(`public/${path}`, readFileSync(join(ROOT, path)));
  write(`public/${LOADER}`, readFileSync(here('node_modules/systemjs/dist/s.min.js')));

  const quote = JSON.stringify;
  const menu = menuOf(outline, pages, [...entryPointsOf(ROOT).keys()]);
  const config = `configOf(${quote(menu)}, ${quote(index)})`;
  write('.vitepress/config.mjs', `import { configOf } from ${quote(here('config.ts'))};\nexport default ${config};`);
  write('.vitepress/theme/index.js', `export { theme as default } from ${quote(here('theme/theme.ts'))};`);
  write('package.json', quote({ type: 'module' }));
  symlinkSync(here('node_modules'), join(project, 'node_modules'));
}

/** Builds the site and replaces `output` with it. Returns the problems that prevented this. */
async function buildSite(output: string): Promise<string[]> {
  const isEmpty = !existsSync(output) || readdirSync(output).length === 0;
  if (!isEmpty && !SITE_MARKERS.some((path) => existsSync(join(output, path)))) {
    return [`${output} contains files but no site, and the build would delete them. Name a new or empty folder.`];
  }
  using project = mkdtempDisposableSync(join(realpathSync(tmpdir()), 'keyval-site-'));
  writeProject(project.path);
  await writeApiPages(ROOT, join(project.path, API));
  const site = join(project.path, '.vitepress/dist');
  await build(project.path, { outDir: site });
  const brokenLinks = findBrokenLinks(site);
  if (brokenLinks.length > 0) return brokenLinks.map((link) => `Broken link in ${link}`);
  if (!isEmpty) for (const name of readdirSync(output)) rmSync(join(output, name), { recursive: true });
  cpSync(site, output, { recursive: true });
  return [];
}

const output = process.argv[2] as string;
const problems = await buildSite(output);
for (const problem of problems) console.error(problem);
if (problems.length > 0) process.exitCode = 1;
else console.log(`Open ${join(output, 'index.html')} in a browser.`);
