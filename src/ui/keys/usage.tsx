/** The sizes of the folders with a prefix. Counting visits every key, so it is repeated only on request. */
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { printable } from '../../base/printable.ts';
import type { UsageDocument } from '../../documents/usage-json.ts';
import { QuotaTable } from '../cluster/quota-table.tsx';
import { ApiError } from '../shared/api.ts';
import { keyOf } from '../shared/bytes.ts';
import { counted, formatBytes, formatCount } from '../shared/format.ts';
import { Empty, ErrorNotice, Notice, Table, UserText } from '../shared/page.tsx';
import { toApiError } from '../shared/poll.ts';
import { withQuery } from '../shared/query.ts';
import { useSession } from '../shared/session.ts';
import { shortenKey } from './key-text.ts';
import { linkToKey, linkToPrefix } from './parts.tsx';

const TIMEOUT_MS = 600_000;
const COLUMNS = ['Folder', ['Size', 'number'], ['Keys', 'number'], ['Share', 'number'], ['No TTL', 'number']] as const;

export function Usage({ prefix }: { readonly prefix: string }): VNode {
  const { api } = useSession();
  const [result, setResult] = useState<UsageDocument | ApiError | null>(null);
  const [round, setRound] = useState(0);
  useEffect(() => {
    const stop = new AbortController();
    setResult(null);
    void api
      .json<UsageDocument>(withQuery('usage', { prefix }), { signal: stop.signal, timeoutMs: TIMEOUT_MS })
      .catch(toApiError)
      .then((outcome) => stop.signal.aborted || setResult(outcome));
    return () => stop.abort();
  }, [prefix, round]);
  return (
    <>
      {result === null && <Empty>Counting…</Empty>}
      {result instanceof ApiError ? <ErrorNotice error={result} /> : result && <Report {...result} />}
      {result !== null && 'quotas' in result && result.quotas && <QuotaTable quotas={result.quotas} />}
      <div class="actions">
        <button type="button" onClick={() => setRound(round + 1)}>
          Count again
        </button>
      </div>
    </>
  );
}

function Report({ total, prefixes, other, largestKeys, missing }: UsageDocument): VNode {
  const gaps = missing.map(({ node, partitions, message }) => (
    <Notice key={node} tone="warning">
      <strong>Incomplete:</strong> could not count {counted(partitions, 'partition')}
      {printable(`${node === null ? '' : ` of ${node}`}: ${message}`)}
    </Notice>
  ));
  if (total.keys === 0) return <>{gaps.length > 0 ? gaps : <Empty>No keys were found.</Empty>}</>;
  const row = ({ keys, bytes, bytesWithoutTtl, estimated }: typeof other, name: VNode | string): VNode => (
    <tr>
      <th scope="row" class="key-name">
        {name}
      </th>
      <td class="number">{(estimated ? '~' : '') + formatBytes(bytes)}</td>
      <td class="number">{(estimated ? '~' : '') + formatCount(keys)}</td>
      <td class="number">{Math.round((100 * bytes) / total.bytes)}%</td>
      <td class="number">{Math.round((100 * bytesWithoutTtl) / bytes)}%</td>
    </tr>
  );
  return (
    <>
      {gaps}
      <Table label="Usage by folder" columns={COLUMNS}>
        {prefixes.map((folder) => {
          const name = folder.prefix ?? keyOf({ key64: folder.prefix64 ?? '' });
          return row(
            folder,
            <a class="folder" style={{ marginLeft: `${folder.depth}em` }} href={linkToPrefix(name, 'usage')}>
              <UserText text={shortenKey(name)} />
            </a>,
          );
        })}
        {other.keys > 0 && prefixes.length > 0 && row(other, 'Other keys')}
        {row({ ...total, estimated: false }, <strong>Total</strong>)}
      </Table>
      <p class="hint">
        Sizes are the lengths of the keys and values, without replicas and overhead.
        {prefixes.some(({ estimated }) => estimated) && ' ~ marks an estimate. Open the folder for its exact total.'}
      </p>
      <Table label="Largest keys" columns={['Largest keys', ['Size', 'number'], ['TTL', 'number']]}>
        {largestKeys.map((large, rank) => (
          <tr key={rank}>
            <th scope="row" class="key-name">
              <a class="key" href={large.truncated ? linkToPrefix(keyOf(large), 'flat') : linkToKey(keyOf(large))}>
                <UserText text={shortenKey(keyOf(large))} />
              </a>
            </th>
            <td class="number">{formatBytes(large.bytes)}</td>
            <td class="number">{large.hasTtl ? 'Yes' : 'None'}</td>
          </tr>
        ))}
      </Table>
    </>
  );
}
