/** What the threads of a node have in common: where their programs lie, and what they do not take over. */

/** In .dist/ they end in .js, as this file does. Asked for when it is needed: in a bundle of CommonJS there is no address. */
export function programOf(name: string): string {
  return new URL(`${name}.${import.meta.url.endsWith('.ts') ? 'ts' : 'js'}`, import.meta.url).href;
}

/** What the present thread was started with (preloads, a program given as text) is no concern of another. */
export function ownStart(): { readonly execArgv: string[]; readonly env: NodeJS.ProcessEnv } {
  return { execArgv: [], env: { ...process.env, NODE_OPTIONS: '' } };
}
