/**
 * The registry of `keyval` commands. Each command is imported on demand, so that a run loads only the code that it
 * needs.
 */
import { nearest } from '../base/nearest.ts';
import type { Command } from './shared/command.ts';

type Loaders = Readonly<Record<string, () => Promise<Command>>>;

/** The commands under their headings in `keyval --help`. */
export const commandGroups: Readonly<Record<string, Loaders>> = {
  Keys: {
    get: async () => (await import('./commands/get.ts')).get,
    put: async () => (await import('./commands/put.ts')).put,
    del: async () => (await import('./commands/del.ts')).del,
    cas: async () => (await import('./commands/cas.ts')).cas,
    incr: async () => (await import('./commands/incr.ts')).incr,
    expire: async () => (await import('./commands/expire.ts')).expire,
    ttl: async () => (await import('./commands/ttl.ts')).ttl,
    atomic: async () => (await import('./commands/atomic.ts')).atomic,
    scan: async () => (await import('./commands/scan.ts')).scan,
    range: async () => (await import('./commands/range.ts')).range,
    digest: async () => (await import('./commands/digest.ts')).digest,
    history: async () => (await import('./commands/history.ts')).history,
    rollback: async () => (await import('./commands/rollback.ts')).rollback,
  },
  'Locks and coordination': {
    lock: async () => (await import('./commands/lock.ts')).lock,
    locks: async () => (await import('./commands/locks.ts')).locks,
    schedules: async () => (await import('./commands/schedules.ts')).schedules,
    register: async () => (await import('./commands/register.ts')).register,
    watch: async () => (await import('./commands/watch.ts')).watch,
    publish: async () => (await import('./commands/publish.ts')).publish,
    subscribe: async () => (await import('./commands/subscribe.ts')).subscribe,
  },
  'Backup and migration': {
    backup: async () => (await import('./commands/backup.ts')).backup,
    restore: async () => (await import('./commands/restore.ts')).restore,
    export: async () => (await import('./commands/export.ts')).exportCommand,
    import: async () => (await import('./commands/import.ts')).importCommand,
  },
  Monitoring: {
    status: async () => (await import('./commands/status.ts')).status,
    ping: async () => (await import('./commands/ping.ts')).ping,
    top: async () => (await import('./commands/top.ts')).top,
    usage: async () => (await import('./commands/usage.ts')).usage,
    connections: async () => (await import('./commands/connections.ts')).connections,
    locate: async () => (await import('./commands/locate.ts')).locate,
    check: async () => (await import('./commands/check.ts')).check,
  },
  Administration: {
    cluster: async () => (await import('./commands/cluster.ts')).cluster,
    policy: async () => (await import('./commands/policy.ts')).policy,
    user: async () => (await import('./commands/user.ts')).user,
    tls: async () => (await import('./commands/tls.ts')).tls,
    completion: async () => (await import('./commands/completion.ts')).completion(loadCommands),
  },
};

const loaders: Loaders = Object.assign({}, ...Object.values(commandGroups));

export const commandNames: readonly string[] = Object.keys(loaders);

/** Imports the named commands (by default all of them) and returns them in the order of the registry. */
export function loadCommands(names: readonly string[] = commandNames): Promise<readonly Command[]> {
  return Promise.all(
    Object.entries(loaders)
      .filter(([name]) => names.includes(name))
      .map(([, load]) => load()),
  );
}

/**
 * Maps command names from other key stores and from shells to the equivalent `keyval` command, for "did you mean"
 * hints.
 */
const commandAliases: ReadonlyMap<string, string> = new Map([
  ['set', 'put'],
  ['delete', 'del'],
  ['remove', 'del'],
  ['rm', 'del'],
  ['unset', 'del'],
  ['ls', 'scan --keys-only'],
  ['list', 'scan --keys-only'],
  ['keys', 'scan --keys-only'],
  ['inc', 'incr'],
  ['mget', 'get'],
  ['fetch', 'get'],
  ['getdel', 'del --print'],
  ['touch', 'expire'],
  ['pexpire', 'expire'],
  ['persist', 'expire'],
  ['pttl', 'ttl'],
  ['txn', 'atomic'],
  ['transaction', 'atomic'],
  ['multi', 'atomic'],
  ['versions', 'history'],
  ['undo', 'rollback'],
  ['revert', 'rollback'],
  ['pub', 'publish'],
  ['sub', 'subscribe'],
  ['psubscribe', 'subscribe --prefix'],
  ['acquire', 'lock'],
  ['unlock', 'locks break'],
  ['members', 'cluster members'],
  ['settings', 'cluster settings'],
  ['keyslot', 'locate'],
  ['info', 'status'],
  ['du', 'usage'],
  ['quota', 'policy'],
  ['quotas', 'policy'],
  ['policies', 'policy'],
  ['snapshot', 'backup'],
  ['dump', 'export'],
  ['load', 'import'],
]);

/** Returns the command that the user probably meant by the unknown command `word`, or null if nothing is similar. */
export function suggestCommand(word: string): string | null {
  const lowerCase = word.toLowerCase();
  return commandAliases.get(lowerCase) ?? nearest(lowerCase, commandNames);
}
