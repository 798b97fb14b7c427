/** `keyval history --purge` deletes the previous values of the selected keys. */
import { counted } from '../../base/counted.ts';
import { forEachInBatches, skipEphemeralKey } from '../../client/requests/delete-prefix.ts';
import { KeyvalError } from '../../errors.ts';
import type { BytesClient } from '../shared/connection.ts';
import { type Format, oneLine, printResult } from '../shared/output.ts';
import { note } from '../shared/streams.ts';
import { listRecords } from './listed-keys.ts';
import { noMatchText, type Selection, withState } from './selection.ts';

export async function purge(
  client: BytesClient,
  selection: Selection,
  format: Format,
  isDryRun: boolean,
): Promise<void> {
  if (!isDryRun) client.dispatcher.announcements.add('purge-history', selection.name);
  let purged = 0;
  await forEachInBatches(listRecords(client, selection), async ({ name, key }) => {
    const onError = (error: KeyvalError): boolean => {
      // The node's message names the record, which would mean little to the user.
      if (error.code !== 'KV_FORBIDDEN') return skipEphemeralKey(error);
      throw new KeyvalError(error.code, `the purge needs the permission 'write' for '${oneLine(key)}'`, {
        cause: error,
      });
    };
    if (isDryRun || (await client.delete(name).catch(onError))) purged += 1;
  }).catch((error: unknown) => {
    throw isDryRun
      ? error
      : withState(error, 'some versions may have been purged, and it is safe to repeat the command');
  });
  if (purged === 0) note(noMatchText(selection, 'version'));
  const verb = isDryRun ? 'nothing was purged; without --dry-run, this purges' : 'purged';
  const document = { ...selection.field, purged, ...(isDryRun && { dryRun: true }) };
  await printResult(format, document, `${verb} ${counted(purged, 'version')}`);
}
