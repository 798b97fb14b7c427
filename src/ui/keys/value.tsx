/** Shows a stored key: its size, TTL and revision, and its value as text, JSON, hex or a collection's elements. */

import type { VNode } from 'preact';
import { useMemo, useRef } from 'preact/hooks';
import type { CollectionPreview } from '../../base/packed-preview.ts';
import { printable } from '../../base/printable.ts';
import { bytesToText, decodeUtf8 } from '../shared/bytes.ts';
import { counted, formatBytes } from '../shared/format.ts';
import { Empty, Notice, Properties, Table, UserText } from '../shared/page.tsx';
import { type Polled, usePoll } from '../shared/poll.ts';
import { useSession } from '../shared/session.ts';
import { PREVIEW_BYTES_MAX, readKey, type StoredKey } from './key-requests.ts';
import { formatTtl } from './parts.tsx';
import { formatJson, hexDump } from './value-text.ts';

const RELOAD_MS = 1000;
/** Binary data grows about fivefold when it is formatted, so only this much of it is shown. */
const BINARY_BYTES_MAX = 64 * 1024;

export type Format = 'text' | 'json' | 'elements' | 'hex';

/** Returns the labels of the formats in which a key's value can be shown. */
export function formatsOf({ collection }: StoredKey): Partial<Record<Format, string>> {
  return collection === null ? { text: 'Text', json: 'JSON', hex: 'Hex' } : { elements: 'Elements', hex: 'Hex' };
}

/** Polls a key. The data is null while the key does not exist. */
export function useStoredKey(key: string): Polled<StoredKey | null> {
  const { api } = useSession();
  const known = useRef({ key, stored: null as StoredKey | null });
  return usePoll(key, RELOAD_MS, async (signal) => {
    const stored = await readKey(api, key, known.current.key === key ? known.current.stored : null, signal);
    known.current = { key, stored };
    return stored;
  });
}

export function defaultFormat({ value, collection }: StoredKey): Format {
  if (collection !== null) return 'elements';
  const text = value === null ? '' : decodeUtf8(value);
  if (text === null) return 'hex';
  return /^\s*[[{]/.test(text) && formatJson(text) !== null ? 'json' : 'text';
}

export function KeyProperties({ stored }: { readonly stored: StoredKey }): VNode {
  const exact = counted(stored.bytes, 'byte');
  const size = stored.bytes < 1024 ? exact : `${exact} (${formatBytes(stored.bytes)})`;
  const values = { Size: size, TTL: formatTtl(stored.ttlMs), Revision: stored.revision };
  return <Properties class="facts" values={values} />;
}

interface ValueProps {
  readonly stored: StoredKey;
  readonly format: Format;
  /** The accessible name of the value. */
  readonly label?: string;
}

export function Value(props: ValueProps): VNode {
  const { collection } = props.stored;
  return collection && props.format === 'elements' ? <Elements {...collection} /> : <Bytes {...props} />;
}

function Elements({ summary, columns, rows }: CollectionPreview): VNode {
  if (rows.length === 0) return <Notice tone="danger">{summary}.</Notice>;
  return (
    <>
      <p class="hint">{summary}. Use a Redis client to change it.</p>
      <Table label="Elements" columns={columns}>
        {rows.map((row, index) => (
          <tr key={index} class="key-element">
            {row.map((cell, column) => (
              <td key={column}>
                <UserText text={cell} />
              </td>
            ))}
          </tr>
        ))}
      </Table>
    </>
  );
}

function Bytes({ stored: { value }, format, label = 'Stored value' }: ValueProps): VNode {
  const shown = useMemo(() => value && formatValue(value, format), [value, format]);
  if (shown === null)
    return <Empty>This value is larger than {formatBytes(PREVIEW_BYTES_MAX)}, so it has no preview.</Empty>;
  if (shown.text === '') return <Empty>The value is empty.</Empty>;
  return (
    <>
      {shown.note !== '' && <p class="hint">{shown.note}</p>}
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to focus a region to scroll it */}
      <section class={`key-value ${format}`} aria-label={label} tabIndex={0}>
        <pre>{shown.text}</pre>
      </section>
    </>
  );
}

function formatValue(value: Uint8Array, format: Format): { readonly text: string; readonly note: string } {
  const start = value.subarray(0, BINARY_BYTES_MAX);
  const cut = start.length < value.length ? `Only the first ${formatBytes(BINARY_BYTES_MAX)} are shown.` : '';
  if (format === 'hex') return { text: hexDump(start), note: cut };
  const text = decodeUtf8(value);
  if (text === null) {
    const note = `The value is not valid UTF-8. Invalid bytes appear as \\xNN. ${cut}`;
    return { text: printable(bytesToText(start), 'lines'), note };
  }
  const json = format === 'json' ? formatJson(text) : text;
  if (json === null)
    return { text: printable(text, 'lines'), note: 'The value cannot be formatted as JSON, so it is shown as text.' };
  const escaped = printable(json, 'lines');
  return { text: escaped, note: escaped === json ? '' : 'Control characters appear as escape sequences.' };
}
