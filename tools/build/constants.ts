/**
 * Rewrites a file of the bundle (a chunk) so that its imports, exports, functions and classes are plain `const`
 * bindings.
 *
 * V8's optimizing compiler treats only such a binding as a constant. It reloads and checks an import, an exported
 * variable, a `var`, and a function or class declaration at every use, which on the hot path means every field offset,
 * opcode and helper call.
 *
 * Copying an import into a constant is safe on two conditions. No chunk may export a mutable variable, which this
 * module checks, and there must be no import cycles, which test/architecture.test.ts checks.
 */
import type { parseAst } from 'rolldown/parseAst';

type ProgramNode = ReturnType<typeof parseAst>;
type Statement = ProgramNode['body'][number];
type Import = Extract<Statement, { type: 'ImportDeclaration' }>;
type Export = Extract<Statement, { type: 'ExportNamedDeclaration' }>;
type Name = Export['specifiers'][number]['local'];

/**
 * The modules of Node.js that compute some exports on first use, such as the root certificates. An `import` computes
 * all of them, which delays the start of a program.
 */
const LAZY_BUILT_INS: ReadonlySet<string> = new Set(['node:fs', 'node:tls', 'node:util']);

/**
 * Returns the rewritten code of a chunk from Rolldown, whose syntax tree is `program`.
 * @throws Error if the chunk exports a `let` or `var`.
 */
export function bindConstants(code: string, program: ProgramNode, fileName: string): string {
  // Imports and function declarations are hoisted, so the constants that replace them must come first.
  const imports: string[] = [];
  const functions: string[] = [];
  const others: string[] = [];
  const mutable = mutableNames(program);
  let previousEnd = 0;
  for (const statement of program.body) {
    const { start, end } = statement;
    const comments = code.slice(previousEnd, start);
    const text = code.slice(start, end);
    previousEnd = end;
    if (statement.type === 'ImportDeclaration') {
      imports.push(comments, bindImport(statement) ?? text);
    } else if (statement.type === 'FunctionDeclaration' || statement.type === 'ClassDeclaration') {
      const section = statement.type === 'FunctionDeclaration' ? functions : others;
      section.push(comments, `const ${statement.id?.name} = ${text};`);
    } else if (isGeneratedConstant(statement)) {
      others.push(comments, bindGenerated(text));
    } else if (statement.type === 'ExportNamedDeclaration' && !statement.source) {
      others.push(comments, bindExport(statement, mutable, fileName));
    } else {
      others.push(comments, text);
    }
  }
  return [...imports, '\n', ...functions, '\n', ...others, code.slice(previousEnd)].join('');
}

/**
 * Rewrites a named import from another chunk, or from one of `LAZY_BUILT_INS`, to copy each name to a constant. Returns
 * null for any other import.
 */
function bindImport({ source, specifiers }: Import): string | null {
  const named = specifiers.filter((specifier) => specifier.type === 'ImportSpecifier');
  if (named.length === 0 || named.length < specifiers.length) return null;
  if (LAZY_BUILT_INS.has(source.value)) {
    const properties = named.map(({ imported, local }) => `${nameOf(imported)}: ${local.name}`);
    return `const { ${properties.join(', ')} } = globalThis.process.getBuiltinModule(${source.raw});`;
  }
  if (!source.value.startsWith('.')) return null;
  const list = named.map(({ imported, local }) => `${nameOf(imported)} as ${local.name}$import`);
  const constants = named.map(({ local }) => `\nconst ${local.name} = ${local.name}$import;`);
  return `import { ${list.join(', ')} } from ${source.raw};${constants.join('')}`;
}

/**
 * Rewrites an export statement to export a `const` copy of each name. The chunk's own code then uses unexported
 * bindings, which V8 can treat as constants.
 */
function bindExport({ specifiers }: Export, mutable: ReadonlySet<string>, fileName: string): string {
  const locals = new Set(specifiers.map(({ local }) => nameOf(local)));
  for (const local of locals) {
    if (mutable.has(local))
      throw new Error(`${fileName} exports the variable ${local}; export a constant or a function`);
  }
  const copies = [...locals].map((local) => `const ${local}$export = ${local};\n`);
  const list = specifiers.map(({ local, exported }) => `${nameOf(local)}$export as ${nameOf(exported)}`);
  return `${copies.join('')}export { ${list.join(', ')} };`;
}

/** Returns true for a `var` that Rolldown generates and never reassigns: a class, helper or namespace object. */
function isGeneratedConstant(statement: Statement): boolean {
  if (statement.type !== 'VariableDeclaration' || statement.kind !== 'var') return false;
  return statement.declarations.every(
    ({ id, init }) => init?.type === 'ClassExpression' || (id.type === 'Identifier' && /^__|_exports$/.test(id.name)),
  );
}

/** Turns a generated `var` into a `const`. If Rolldown renamed a class to `Name$1`, restores its `name` property. */
function bindGenerated(text: string): string {
  const [, variable, name, definition] = /^var ((\w+)\$\d+) = (class .*);$/s.exec(text) ?? [];
  return name === undefined ? text.replace('var', 'const') : `const ${variable} = { ${name}: ${definition} }.${name};`;
}

function mutableNames(program: ProgramNode): Set<string> {
  const names = new Set<string>();
  for (const statement of program.body) {
    if (statement.type !== 'VariableDeclaration' || statement.kind === 'const' || isGeneratedConstant(statement))
      continue;
    for (const { id } of statement.declarations) if (id.type === 'Identifier') names.add(id.name);
  }
  return names;
}

function nameOf(name: Name): string {
  return name.type === 'Identifier' ? name.name : JSON.stringify(name.value);
}
