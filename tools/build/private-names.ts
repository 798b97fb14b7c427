/**
 * Turns the `#private` members of the classes on a request's path into ordinary properties, such as `$name`.
 *
 * V8 treats a private name as a computed key. Each use loads the key from a scope, each call of a private method checks
 * its receiver, and only the last compiler tier writes a private field directly. A node spends minutes in the earlier
 * tiers at a moderate load, and the longer bytecode also takes longer to compile.
 *
 * The properties are enumerable, so an instance of such a class must not be spread, serialized or given to an
 * application.
 */
import { parseAst } from 'rolldown/parseAst';

interface SyntaxNode {
  readonly type?: string;
  readonly start: number;
  readonly superClass?: SyntaxNode | null;
  readonly left?: SyntaxNode;
}

/**
 * Returns `code` with its private names replaced. A class keeps them if the replacement could change what a name refers
 * to: if it extends another class, contains one, or uses `#name in object`.
 */
export function replacePrivateNames(code: string): string {
  if (!code.includes('.#')) return code;
  const characters = code.split('');
  for (const statement of parseAst(code).body) {
    const nodes = listNodes(statement);
    if (nodes.filter(({ type }) => type === 'ClassBody').length !== 1) continue;
    if (nodes.some(({ superClass, left }) => superClass || left?.type === 'PrivateIdentifier')) continue;
    for (const { type, start } of nodes) if (type === 'PrivateIdentifier') characters[start] = '$';
  }
  return characters.join('');
}

/** Appends all objects of a syntax tree to `nodes`, and returns that array. */
function listNodes(tree: unknown, nodes: SyntaxNode[] = []): SyntaxNode[] {
  if (typeof tree !== 'object' || tree === null) return nodes;
  nodes.push(tree as SyntaxNode);
  for (const child of Object.values(tree)) listNodes(child, nodes);
  return nodes;
}
