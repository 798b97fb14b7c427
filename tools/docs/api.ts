/** Writes the API reference as Markdown, with one page for each name that the package exports. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Application, Converter, PageEvent, type TypeDocOptions } from 'typedoc';
import type { PluginOptions } from 'typedoc-plugin-markdown';

/** The folder of the API reference in the site. */
export const API = 'api';

const OPTIONS: TypeDocOptions & PluginOptions = {
  name: 'Exported names',
  plugin: ['typedoc-plugin-markdown'],
  readme: 'none',
  excludeInternal: true,
  excludeExternals: true,
  excludeProtected: true,
  disableSources: true,
  // `npm run typecheck` already reports type errors.
  skipErrorChecking: true,
  logLevel: 'Warn',
  hidePageHeader: true,
  hideBreadcrumbs: true,
  useCodeBlocks: true,
  expandParameters: true,
  indexFormat: 'table',
  parametersFormat: 'table',
};

/** The plugin's HTML, which the site would show as text. */
const HTML = /<a id="[^"]*"><\/a> ?|<br ?\/?>/g;
/** The sections that only repeat the signature, or name the private class that implements a member. */
const NOISE =
  /^(?:#{4,} Type Parameters|#+ (?:Inherited from|Implementation of|Overrides))\n[\s\S]*?(?=^#|^\*\*\*$|(?![\s\S]))/gm;

/** Returns the source file of each entry point, by the name that a program imports. */
export function entryPointsOf(root: string): Map<string, string> {
  const { name, exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const entryPoints = new Map<string, string>();
  for (const [subpath, { default: built }] of Object.entries<{ default?: string }>(exports)) {
    if (built) entryPoints.set(join(name, subpath), join(root, built.replace(/\.dist(.*)\.js/, 'src$1.ts')));
  }
  return entryPoints;
}

/** Writes the pages to `output`. @throws Error if TypeDoc has printed an error or a warning */
export async function writeApiPages(root: string, output: string): Promise<void> {
  const entryPoints = entryPointsOf(root);
  const application = await Application.bootstrapWithPlugins({
    ...OPTIONS,
    entryPoints: [...entryPoints.values()],
    tsconfig: join(root, 'tools/build/tsconfig.json'),
    out: output,
  });
  application.converter.on(Converter.EVENT_RESOLVE_BEGIN, (context) => {
    for (const module of context.project.children ?? []) {
      const file = context.getSymbolFromReflection(module)?.valueDeclaration?.getSourceFile().fileName;
      for (const [name, source] of entryPoints) if (source === file) module.name = name;
    }
  });
  application.renderer.on(PageEvent.END, (page) => {
    page.contents = page.contents?.replace(HTML, ' ').replace(NOISE, '') ?? '';
  });
  const project = await application.convert();
  if (project) await application.generateOutputs(project);
  const { logger } = application;
  if (logger.hasErrors() || logger.hasWarnings()) throw new Error('TypeDoc reported the problems above');
}
