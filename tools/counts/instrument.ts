/**
 * Inserts counters for function calls and allocations into TypeScript source. Counts taken from the source do not depend
 * on the machine, the JIT compiler or the garbage collector. They omit what V8 allocates implicitly, such as bigints,
 * boxed numbers, iterators and concatenated strings, and include objects that the compiler can optimise away.
 */
import { parseAst } from 'rolldown/parseAst';

/** A position in the source that has a counter. */
export interface Site {
  readonly kind: 'calls' | 'allocations';
  readonly offset: number;
}

/** The fields of an ESTree node that this file reads. */
export interface Syntax {
  readonly type: string;
  readonly start: number;
  readonly end: number;
  readonly name?: string;
  readonly kind?: string;
  readonly method?: boolean;
  readonly async?: boolean;
  readonly generator?: boolean;
  readonly params?: readonly Syntax[];
  readonly body?: Syntax;
  readonly callee?: Syntax;
  readonly property?: Syntax;
  readonly typeArguments?: Syntax | null;
}

export type Insertion = [offset: number, code: string];

const FUNCTION = /^(FunctionDeclaration|FunctionExpression|ArrowFunctionExpression)$/;
const ALLOCATING_EXPRESSION = /^((New|Object|Array|Await|Function|ArrowFunction)Expression|TemplateLiteral)$/;
/** The names of the common built-in methods that return a new object or string. */
const ALLOCATING_METHODS: ReadonlySet<string | undefined> = new Set(
  `alloc allocUnsafe bind catch concat entries filter finally flatMap from join keys map parse slice splice split
  stringify subarray then toSorted toString values withResolvers`.split(/\s+/),
);

/**
 * Returns `source` with a counter at each site, on the same lines. `counterOf` returns the code of a site's counter,
 * which must be an expression whose value is an empty array.
 */
export function instrument(source: string, counterOf: (site: Site) => string): string {
  const insertions: Insertion[] = [];
  visit(parseAst(source, { lang: 'ts' }) as unknown as Syntax, null);
  return withInsertions(source, insertions);

  function visit(node: Syntax, parent: Syntax | null): void {
    const counters = sitesOf(node, parent).map(counterOf).join(',');
    const isWrapped = counters !== '' && node.type !== 'BlockStatement';
    if (isWrapped) insertions.push([node.start, `(${counters},`]);
    else if (counters !== '') insertions.push([node.start + 1, `${counters};`]);
    if (node.type === 'CallExpression' && ALLOCATING_METHODS.has(node.callee?.property?.name)) {
      // Parentheses around the call would end an optional chain, so the counter goes among the arguments.
      const offset = source.indexOf('(', (node.typeArguments ?? node.callee)?.end) + 1;
      insertions.push([offset, `...${counterOf({ kind: 'allocations', offset })},`]);
    }
    for (const child of childrenOf(node)) visit(child, node);
    if (isWrapped) insertions.push([node.end, ')']);
  }
}

export function childrenOf(node: Syntax): Syntax[] {
  return Object.values(node)
    .flat()
    .filter((child) => typeof child?.type === 'string');
}

export function withInsertions(source: string, insertions: Insertion[]): string {
  // The sort is stable, so insertions at the same offset stay nested.
  insertions.sort(([one], [other]) => one - other);
  const chunks = insertions.map(([offset, code], at) => source.slice(insertions[at - 1]?.[0] ?? 0, offset) + code);
  return chunks.join('') + source.slice(insertions.at(-1)?.[0] ?? 0);
}

/** Returns what is counted each time `node` runs. */
function sitesOf(node: Syntax, parent: Syntax | null): Site[] {
  if (parent === null) return [];
  const sites: Site[] = [];
  if (FUNCTION.test(parent.type) && parent.body === node) {
    sites.push({ kind: 'calls', offset: parent.start });
    if (parent.async || parent.generator || parent.params?.at(-1)?.type === 'RestElement')
      sites.push({ kind: 'allocations', offset: parent.start });
  }
  const isMethod =
    parent.type === 'MethodDefinition' || parent.method || parent.kind === 'get' || parent.kind === 'set';
  const isValue = !isMethod && parent.type !== 'TaggedTemplateExpression' && parent.type !== 'TSLiteralType';
  if (isValue && ALLOCATING_EXPRESSION.test(node.type)) sites.push({ kind: 'allocations', offset: node.start });
  return sites;
}
