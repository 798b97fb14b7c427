/** Builds the site with typedoc, and adapts its addresses, navigation and search to a manual. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  Application,
  Comment,
  type Context,
  Converter,
  DefaultTheme,
  type DocumentReflection,
  IndexEvent,
  KindRouter,
  type NavigationElement,
  PageEvent,
  type ProjectReflection,
  type Reflection,
  ReflectionKind,
  type TypeDocOptions,
} from 'typedoc';
import { INDEX, type Outline, outlineOf } from './outline.ts';
import { addPages, LANGUAGES, pathOf, ROOT } from './pages.ts';

const ADAPTERS = ['keyv', 'express-session', 'express-rate-limit', 'unstorage'].map((name) => `adapters/${name}.ts`);

const OPTIONS: TypeDocOptions = {
  name: 'keyval',
  entryPoints: ['index.ts', 'client.ts', 'vine.ts', 'testing/index.ts', ...ADAPTERS].map((path) =>
    join(ROOT, 'src', path),
  ),
  tsconfig: join(ROOT, 'tools/build/tsconfig.json'),
  // The README is an ordinary page. typedoc would omit its own from the search, and its links to it fail under file://.
  readme: 'none',
  // Also documents the types that public signatures use but no entry point exports.
  plugin: ['typedoc-plugin-missing-exports'],
  excludeInternal: true,
  excludeExternals: true,
  disableSources: true,
  // `npm run typecheck` already reports type errors.
  skipErrorChecking: true,
  // The summary omits some of the types that link to it.
  includeHierarchySummary: false,
  router: 'manual',
  theme: 'manual',
  customCss: join(import.meta.dirname, 'site.css'),
  customJs: join(import.meta.dirname, 'plain-search.js'),
  searchInComments: true,
  searchInDocuments: true,
  highlightLanguages: [...new Set(Object.values(LANGUAGES)), 'jsonc'],
  ignoredHighlightLanguages: ['crontab', 'login', 'promql', 'session'],
  markdownItOptions: { html: true, linkify: false },
  markdownItLoader: keepCodeInHeadings,
};

/** The members of markdown-it's tokens and parser that this file uses. */
interface Token {
  readonly type: string;
  children: Token[] | null;
}
interface Parser {
  readonly core: { readonly ruler: { push(name: string, rule: (state: { tokens: Token[] }) => void): void } };
}

/** Gives inline code a text token, because typedoc builds anchors and tables of contents from text tokens only. */
function keepCodeInHeadings(parser: Parser): void {
  parser.core.ruler.push('code-in-headings', ({ tokens }) => {
    for (const token of tokens.flatMap(({ children }) => children ?? [])) {
      if (token.type === 'code_inline') token.children = [{ ...token, type: 'text' }];
    }
  });
}

/** Removes the accessors that the plugin mistakes for missing exports. Outside a class, their links lead nowhere. */
function removeStrayAccessors({ project }: Context): void {
  for (const accessor of project.getReflectionsByKind(ReflectionKind.Accessor)) {
    if (accessor.parent?.kindOf(ReflectionKind.SomeModule)) project.removeReflection(accessor);
  }
}

/** Gives each page the path that its file has in the repository, and makes the README the home page. */
class ManualRouter extends KindRouter {
  protected override getIdealBaseName(reflection: Reflection): string {
    return reflection.isDocument() ? pathOf(reflection).replace(/\.md$/, '') : super.getIdealBaseName(reflection);
  }

  protected override getFileName(baseName: string): string {
    if (baseName === 'index') return super.getFileName('modules');
    return super.getFileName(baseName === 'README' ? 'index' : baseName);
  }
}

/** Returns true for a page of the manual, and for the folder that typedoc makes of a title such as "Pub/sub". */
function isManualPage({ kind, children }: NavigationElement): boolean {
  return kind === ReflectionKind.Document || (children?.some(isManualPage) ?? false);
}

/** Returns a theme whose navigation shows the outline, followed by the API reference. */
function themeFor({ start, sections }: Outline, pages: ReadonlyMap<string, DocumentReflection>): typeof DefaultTheme {
  const titles = new Map(Array.from(pages, ([path, page]) => [path, page.name]));
  return class extends DefaultTheme {
    override buildNavigation(project: ProjectReflection): NavigationElement[] {
      const entryOf = (path: string): NavigationElement => ({
        text: titles.get(path) as string,
        path: this.router.getFullUrl(pages.get(path) as DocumentReflection),
      });
      const modules = super.buildNavigation(project).filter((element) => !isManualPage(element));
      return [
        ...start.map(entryOf),
        ...Array.from(sections, ([text, paths]) => ({ text, children: paths.map(entryOf) })),
        { text: 'API reference', path: this.router.getFullUrl(project), children: modules },
      ];
    }
  };
}

/** Ranks the guide above other pages, and a word in a heading above a word in the text. */
function rankPages({ searchResults, searchFields, searchFieldWeights }: IndexEvent): void {
  // The weights are high because lunr penalizes a field for exceeding its average length, which API entries keep near 0.
  Object.assign(searchFieldWeights, { document: 15, headings: 100 });
  for (const [index, page] of searchResults.entries()) {
    if (!page.isDocument()) continue;
    const headings = Comment.combineDisplayParts(page.content).match(/^##+ .*/gm) ?? [];
    Object.assign(searchFields[index] ?? {}, { headings: headings.join('\n') });
    const path = pathOf(page);
    if (path.startsWith('docs/')) page.relevanceBoost = path.startsWith('docs/guide/') ? 10 : 4;
  }
}

/** Points icons at the copies that typedoc's script adds to the page, because Chromium blocks icons.svg under file://. */
function useInlineIcons(page: PageEvent): void {
  if (page.contents) page.contents = page.contents.replace(/(<use href=")[^"#]*/g, '$1');
}

/** Writes the site to `output`. Returns false if typedoc has printed an error or a warning, such as a broken link. */
export async function buildSite(output: string): Promise<boolean> {
  const application = await Application.bootstrapWithPlugins(OPTIONS);
  const { converter, renderer, logger } = application;
  converter.on(Converter.EVENT_RESOLVE_BEGIN, removeStrayAccessors);
  const project = await application.convert();
  if (project === undefined) return false;

  const outline = outlineOf(readFileSync(join(ROOT, INDEX), 'utf8'), globSync('docs/**/*.md', { cwd: ROOT }));
  const pages = addPages(converter, project, [outline.start, ...outline.sections.values()].flat());
  renderer.defineRouter('manual', ManualRouter);
  renderer.defineTheme('manual', themeFor(outline, pages));
  renderer.on(IndexEvent.PREPARE_INDEX, rankPages);
  renderer.on(PageEvent.END, useInlineIcons);
  // Outside the navigation, a page's name includes its section, because two sections may have pages of the same title.
  for (const [section, paths] of outline.sections) {
    for (const path of paths) (pages.get(path) as DocumentReflection).name += ` (${section})`;
  }

  application.validate(project);
  await application.generateDocs(project, output);
  return !logger.hasErrors() && !logger.hasWarnings();
}
