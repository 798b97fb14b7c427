/** Loads the simulator and the nodes of a checkout, with memory thresholds in the proportions of production. */
import { registerHooks } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

/** The modules of a checkout. They are typed as the current ones, so a story may use only what the release has too. */
export type Source = typeof import('../../../src/testing/cluster/sim-cluster.ts') &
  typeof import('../../../src/testing/world/world.ts') &
  typeof import('../../../src/testing/observers/newest-state.ts') &
  typeof import('../../../src/node/admin/readiness.ts') &
  typeof import('../../../src/node/settings.ts');

const MODULES = [
  'testing/cluster/sim-cluster.ts',
  'testing/world/world.ts',
  'testing/observers/newest-state.ts',
  'node/admin/readiness.ts',
  'node/settings.ts',
];
const LIMITS_FILE = 'src/node/memory-limits.ts';
const LIMITS_FUNCTION = 'export function memoryLimitsOf(';
/** The --max-memory of docs/operations/production.md. */
const PRODUCTION_BYTES = 4 * 2 ** 30;

/**
 * Rewrites the text of memory-limits.ts so that every threshold is the same share of the limit as in production.
 * Several reserves have a minimum size, with which a simulated node could use five times its small limit.
 * @throws Error if the text does not declare `memoryLimitsOf`
 */
export function withProductionProportions(text: string): string {
  if (!text.includes(LIMITS_FUNCTION))
    throw new Error(`${LIMITS_FILE} must contain '${LIMITS_FUNCTION}'; adapt tools/incidents/story/source.ts to it`);
  return `${text.replace(LIMITS_FUNCTION, 'function unscaledLimitsOf(')}
${LIMITS_FUNCTION}maxBytes) {
  if (maxBytes === 0) return unscaledLimitsOf(0);
  const limits = Object.entries(unscaledLimitsOf(${PRODUCTION_BYTES}));
  return Object.fromEntries(limits.map(([name, bytes]) => [name, bytes * (maxBytes / ${PRODUCTION_BYTES})]));
}`;
}

/**
 * Imports the checkout in `root`. Call it once per process, before anything else imports that checkout's nodes.
 * @throws Error if the memory thresholds could not be changed
 */
export async function loadSource(root: string): Promise<Source> {
  let isPatched = false;
  const hooks = registerHooks({
    load(url, context, nextLoad) {
      const loaded = nextLoad(url, context);
      if (!url.endsWith(`/${LIMITS_FILE}`)) return loaded;
      isPatched = true;
      return { ...loaded, source: withProductionProportions(String(loaded.source)) };
    },
  });
  const modules = await Promise.all(MODULES.map((path) => import(pathToFileURL(join(root, 'src', path)).href)));
  hooks.deregister();
  if (!isPatched) throw new Error(`the nodes in ${root} did not load ${LIMITS_FILE}, so its thresholds are unchanged`);
  return Object.assign({}, ...modules);
}
