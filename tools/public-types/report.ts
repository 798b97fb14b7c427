/**
 * Describes the published type declarations in one text, so that each change to them shows in a diff. The text depends
 * neither on comments nor on how the bundler orders the declarations and divides them among files.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
// TypeScript 7 has no JavaScript API.
import ts from '@typescript/typescript6';
import { buildIfChanged } from '../build/build.ts';

export const RECORDED_FILE: string = join(import.meta.dirname, 'recorded.txt');
export const RECORD_COMMAND = 'node tools/public-types/record.ts';

const printer = ts.createPrinter({ removeComments: true, newLine: ts.NewLineKind.LineFeed });

/** Builds this checkout if necessary, and returns the report of its types. Throws if the build fails. */
export async function reportPublicTypes(): Promise<string> {
  const root = join(import.meta.dirname, '..', '..');
  const { exitCode } = await buildIfChanged(root);
  if (exitCode !== 0) throw new Error('the source does not compile: see the errors above');
  const directory = join(root, '.dist', 'types');
  const names = readdirSync(directory).filter((name) => name.endsWith('.d.ts'));
  return formatReport(Object.fromEntries(names.map((name) => [name, readFileSync(join(directory, name), 'utf8')])));
}

/** Lists the exports of each entry point, and then all declarations by name. `texts` is indexed by file name. */
export function formatReport(texts: Readonly<Record<string, string>>): string {
  const files = Object.entries(texts).map(([name, text]) => ts.createSourceFile(name, text, ts.ScriptTarget.Latest));
  const entries = files.filter(({ fileName }) => !fileName.startsWith('shared')).map(formatEntry);
  const sections = [
    `The public types of keyval. Update this file with: ${RECORD_COMMAND}`,
    ...entries.sort(),
    ...new Set(files.flatMap(formatDeclarations).sort()),
  ];
  return `${sections.join('\n\n')}\n`;
}

function formatEntry(file: ts.SourceFile): string {
  const lines = file.statements.filter(ts.isExportDeclaration).flatMap((statement) => {
    const { exportClause, isTypeOnly } = statement;
    if (!exportClause || !ts.isNamedExports(exportClause)) return [print(statement, file)];
    return exportClause.elements.map((element) => `${isTypeOnly ? 'type ' : ''}${print(element, file)}`);
  });
  const name = basename(file.fileName, '.d.ts');
  return [`Exports of ${name === 'index' ? 'keyval' : `keyval/${name}`}:`, ...lines.sort()].join('\n    ');
}

/** Returns one section per name. Overloads retain their order, because it affects which one a call selects. */
function formatDeclarations(file: ts.SourceFile): string[] {
  const declarations = file.statements.filter((node) => !ts.isImportDeclaration(node) && !ts.isExportDeclaration(node));
  return Array.from(Map.groupBy(declarations, nameOf), ([name, nodes]) =>
    [`// ${removeSuffixes(name)}`, ...nodes.map((node) => print(node, file))].join('\n'),
  );
}

function nameOf(statement: ts.Statement): string {
  const declaration = ts.isVariableStatement(statement) ? statement.declarationList.declarations[0] : statement;
  return (declaration as ts.DeclarationStatement).name?.text ?? '';
}

/** Prints a node without comments. A long union of strings gets one line per member. */
function print(node: ts.Node, file: ts.SourceFile): string {
  const text = removeSuffixes(printer.printNode(ts.EmitHint.Unspecified, node, file));
  return text.replaceAll(/^( *).{121,}/gm, (line, indent) => line.replaceAll(/ (?=\| ['"])/g, `\n${indent}    `));
}

/** Removes the numbers that the bundler appends to equal names, as in `Body$1`. They follow the order of imports. */
function removeSuffixes(text: string): string {
  return text.replaceAll(/\b\$\d+\b/g, '');
}
