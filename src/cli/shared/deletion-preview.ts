/** Lists the keys that `keyval del --prefix` would delete, for `--dry-run`. It only reads. */
import { counted } from '../../base/counted.ts';
import type { Key } from '../../client/input/key-buffer.ts';
import type { ScannedEntry } from '../../client/requests/scan-entries.ts';
import type { KeyvalError } from '../../errors.ts';
import { LOCKS_LISTED_MAX } from '../../protocol/lock-facts.ts';
import type { BytesClient } from './connection.ts';
import { printEntries } from './listing.ts';
import type { Format } from './output.ts';
import { note } from './streams.ts';

/** Prints the keys like `keyval scan --keys-only`, and their number on standard error. */
export async function previewDeletion(client: BytesClient, prefix: string, format: Format): Promise<void> {
  const { names, isComplete } = await findEphemeralKeys(client, prefix);
  let count = 0;
  async function* deletable(): AsyncGenerator<ScannedEntry<Uint8Array>> {
    for await (const entry of client.scan({ prefix, values: false })) {
      if (names.has(nameOf(entry.keyBytes))) continue;
      count += 1;
      yield entry;
    }
  }
  await printEntries(deletable(), format, Number.POSITIVE_INFINITY);
  const caveat = isComplete || count === 0 ? '' : ', except for any that are ephemeral';
  note(`nothing was deleted; without --dry-run, this deletes ${counted(count, 'key')}${caveat}`);
}

/** A scan does not mark ephemeral keys, but their locks do. That listing is limited, and needs its own permission. */
export async function findEphemeralKeys(
  client: BytesClient,
  prefix: Key,
): Promise<{ names: ReadonlySet<string>; isComplete: boolean }> {
  try {
    const { locks, truncated } = await client.admin().locks({ prefix, limit: LOCKS_LISTED_MAX });
    const ephemeral = locks.filter(({ hasEphemeralKey }) => hasEphemeralKey);
    const intact = ephemeral.filter(({ key, keyBytes }) => Buffer.byteLength(key) === keyBytes);
    const names = new Set(intact.map(({ key }) => nameOf(key)));
    return { names, isComplete: !truncated && intact.length === ephemeral.length };
  } catch (error) {
    if ((error as KeyvalError).code !== 'KV_FORBIDDEN') throw error;
    return { names: new Set(), isComplete: false };
  }
}

function nameOf(key: Key): string {
  return Buffer.from(key).toString('latin1');
}
