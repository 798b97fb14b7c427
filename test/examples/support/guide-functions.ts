/** Runs the functions of the guide's examples in the test's process, with a client and services that the test provides. */
import { stripTypeScriptTypes } from 'node:module';
import { type Client, KeyvalError } from '../../../src/index.ts';
import { codeBlocks } from '../../helpers/manual.ts';

export type Task = (...input: unknown[]) => Promise<unknown>;

/** Returns the code between the `connect` call and the end of the last function, in the example that declares `name`. */
function findDeclarations(page: string, name: string): string {
  const code = codeBlocks(`docs/guide/${page}`).find((block) => block.code.includes(`function ${name}(`))?.code ?? '';
  const declarations = /^const kv [^\n]*(.*^\}$)/ms.exec(code)?.[1];
  if (declarations === undefined) throw new Error(`${page} has no example that declares ${name}`);
  return stripTypeScriptTypes(declarations);
}

function evaluate<T>(declarations: string, name: string, kv: Client, services: object): T {
  const body = `${declarations}\n({ ${Object.keys(services)} } = services);\nreturn ${name};`;
  const scope = { kv, KeyvalError, console, services };
  return new Function(...Object.keys(scope), body)(...Object.values(scope));
}

/**
 * Returns the function `name` of a guide page, which uses `kv` as its client. `services` replaces the example's functions
 * that stand for other services. The demonstration after the example's last function does not run.
 */
export function load(page: string, name: string, kv: Client, services: object = {}): Task {
  return evaluate(findDeclarations(page, name), name, kv, services);
}

/** Starts the guide's billing schedule in the same way, and returns its promise. `overrides` replaces some options. */
export function startBilling(kv: Client, services: object, overrides: object = {}): Promise<never> {
  const options = `'billing', { ...options, ...${JSON.stringify(overrides)} },`;
  const declarations = findDeclarations('schedules.md', 'billCustomers').replace("'billing', options,", options);
  return evaluate(declarations, 'billing', kv, services);
}
