/** Lists the selected keys together with their records. Both ranges are in the order of the keys, so it merges them. */
import { compareKeys, keyAfter } from '../../base/byte-order.ts';
import { isFormat2, parseRecordName, type RecordName } from '../../base/history-keys.ts';
import type { ScannedEntry } from '../../client/requests/scan-entries.ts';
import type { BytesClient } from '../shared/connection.ts';
import type { Selection } from './selection.ts';

export interface ListedRecord extends RecordName {
  readonly name: Uint8Array;
  readonly isFormat2: boolean;
}

export interface ListedKey {
  readonly key: Uint8Array;
  /** Null if the key does not exist. */
  readonly current: Pick<ScannedEntry<unknown>, 'revision' | 'ttlMs'> | null;
  /** The oldest is first. */
  readonly records: readonly ListedRecord[];
}

/** Yields each selected key that exists or has records. Writing a key that it has yielded does not affect the rest. */
export async function* listKeys(client: BytesClient, selection: Selection): AsyncGenerator<ListedKey> {
  const { name, isPrefix } = selection;
  const listing = client.range({ prefix: name, values: false, ...(!isPrefix && { to: keyAfter(name) }) });
  const entries: AsyncIterator<ScannedEntry<unknown>, undefined> = listing[Symbol.asyncIterator]();
  const records = listRecords(client, selection);
  let entry = (await entries.next()).value;
  let record = (await records.next()).value;
  while (entry !== undefined || record !== undefined) {
    const isEntryFirst = record === undefined || (entry !== undefined && compareKeys(entry.keyBytes, record.key) <= 0);
    const current = isEntryFirst ? (entry as ScannedEntry<unknown>) : null;
    const key = current?.keyBytes ?? (record as ListedRecord).key;
    if (isEntryFirst) entry = (await entries.next()).value;
    const own: ListedRecord[] = [];
    for (; record !== undefined && compareKeys(record.key, key) === 0; record = (await records.next()).value)
      own.push(record);
    yield { key, current, records: own };
  }
}

/** Yields the well-formed records of the selected keys. */
export async function* listRecords(
  client: BytesClient,
  { recordPrefix }: Selection,
): AsyncGenerator<ListedRecord, undefined> {
  for await (const { keyBytes: name, revision } of client.range({ prefix: recordPrefix, values: false })) {
    const parts = parseRecordName(name);
    if (parts !== null) yield { ...parts, name, isFormat2: isFormat2(name, revision) };
  }
}
