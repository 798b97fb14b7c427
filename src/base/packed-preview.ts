/** Describes a Redis collection for the dashboard and for terminals (Y4). */
import { counted } from './counted.ts';
import { Packed, PackedError, packedTypeOf } from './packed.ts';
import { bytesToText } from './raw-text.ts';

const ROWS_MAX = 500;
const CELL_BYTES_MAX = 1000;

const LAYOUTS = {
  hash: { name: 'hash', noun: 'field', columns: ['Field', 'Value'] },
  list: { name: 'list', noun: 'element', columns: ['Index', 'Element'] },
  set: { name: 'set', noun: 'member', columns: ['Member'] },
  zset: { name: 'sorted set', noun: 'member', columns: ['Score', 'Member'] },
} as const;

export interface CollectionPreview {
  /** The type and the size, or the reason why the value is damaged. */
  readonly summary: string;
  readonly columns: readonly string[];
  /** The first elements, which the caller must escape. A damaged value has none. */
  readonly rows: readonly (readonly string[])[];
}

/** Returns a preview of bounded size, or null if the value is not marked as a collection. */
export function previewCollection(bytes: Uint8Array): CollectionPreview | null {
  try {
    const type = packedTypeOf(bytes);
    if (type === null || type === 'string') return null;
    const packed = new Packed(type, bytes);
    const { name, noun, columns } = LAYOUTS[type];
    const rows = Array.from({ length: Math.min(packed.length, ROWS_MAX) }, (_, index) => {
      const { member, value, score = index } = packed.elementAt(index);
      if (value !== undefined) return [cellOf(member), cellOf(value)];
      return type === 'set' ? [cellOf(member)] : [`${score}`.replace('Infinity', 'inf'), cellOf(member)];
    });
    const shown = rows.length < packed.length ? `, of which the first ${ROWS_MAX} are shown` : '';
    return { summary: `Redis ${name} with ${counted(packed.length, noun)}${shown}`, columns, rows };
  } catch (error) {
    if (!(error instanceof PackedError)) throw error;
    return { summary: `Damaged Redis collection: ${error.message}; delete or replace the key`, columns: [], rows: [] };
  }
}

function cellOf(latin1: string): string {
  // The cut does not divide a UTF-8 sequence.
  const end = CELL_BYTES_MAX + (/^[\x80-\xbf]{1,3}/.exec(latin1.slice(CELL_BYTES_MAX))?.[0].length ?? 0);
  const text = bytesToText(Uint8Array.from(latin1.slice(0, end), (character) => character.charCodeAt(0)));
  return latin1.length > end ? `${text}… (${latin1.length} bytes)` : text;
}
