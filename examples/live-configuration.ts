/**
 * Settings that running programs pick up without a restart. See docs/guide/watches.md.
 * Needs Node.js 26 or newer. Run it in a clone, or copy it into a project that depends on keyval. It connects to the
 * nodes in KEYVAL_ENDPOINTS, or to the local node.
 *
 *     node examples/live-configuration.ts follow
 *     node examples/live-configuration.ts set min=20 max=50
 */
import { once } from 'node:events';
import { connect, type Namespace } from 'keyval';

/** The hash tag lets one transaction change several settings, and makes the changes arrive in order. */
const PREFIX = '{shop}/pool/';

/** Returns the size limits of a connection pool, with defaults for missing keys. Throws if they are invalid. */
function parseLimits(minText: string | null | undefined, maxText: string | null | undefined): string {
  const [min, max] = [minText ?? '1', maxText ?? '10'];
  if (/^\d+$/.test(min) && /^\d+$/.test(max) && Number(min) <= Number(max)) return `${min} to ${max} connections`;
  throw new Error(`min and max must be integers with min <= max, got ${min} and ${max}`);
}

/** Changes the settings together, unless the result would be invalid. */
async function set(pool: Namespace<string>, assignments: string[]): Promise<void> {
  const limits = await pool.transaction(async (tx) => {
    for (const assignment of assignments) {
      const [, name, value] = /^(min|max)=(.*)$/.exec(assignment) ?? [];
      if (name === undefined || value === undefined) throw new Error(`expected min=N or max=N, got ${assignment}`);
      tx.put(name, value);
    }
    const [min, max] = await tx.getMany(['min', 'max']);
    return parseLimits(min, max);
  });
  console.log(`set ${limits}`); // This is outside the callback, which can run more than once.
}

/** Applies the settings whenever they change. Throws if they are invalid at the start, or if the mirror stops. */
async function follow(pool: Namespace<string>): Promise<void> {
  const config = await pool.mirror();
  const apply = (): void => console.log(`using ${parseLimits(config.get('min'), config.get('max'))}`);
  apply();
  config.on('change', () => {
    try {
      apply();
    } catch (error) {
      // A plain put bypasses the validation in `set`. It must not stop every running program.
      console.error(`keeping the previous settings: ${(error as Error).message}`);
    }
  });
  config.on('stale', () => console.error('the settings may be outdated'));
  config.on('synced', () => console.error('the settings are up to date'));
  const [error] = await once(config, 'error');
  throw error;
}

const [command, ...assignments] = process.argv.slice(2);
// A follower that starts during an outage waits for the cluster.
const kv = await connect({ startOffline: command === 'follow' });
const pool = kv.namespace(PREFIX);
try {
  if (command === 'follow') await follow(pool);
  else if (command === 'set') await set(pool, assignments);
  else throw new Error('usage: live-configuration.ts follow | set [min=N] [max=N]');
} finally {
  await kv.close();
}
