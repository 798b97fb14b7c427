/** What the forms that create and edit a key share: the fields for a value and a TTL, and the write. */

import type { VNode } from 'preact';
import { useEffect, useId, useRef, useState } from 'preact/hooks';
import { ApiError } from '../shared/api.ts';
import { Notice } from '../shared/page.tsx';
import { toApiError } from '../shared/poll.ts';
import { navigate } from '../shared/route.ts';
import { linkToKey } from './parts.tsx';
import { type Draft, draftToBytes, hexDraft, textDraft } from './value-text.ts';

const INVALID_HEX = 'The value is not valid hex. Write each byte as two digits, such as 00 ff 1b.';
const NOT_TEXT = 'This value can only be edited as hex, because it is not valid UTF-8 or has irregular line endings.';
const HINTS: Readonly<Record<Draft['format'], string>> = {
  text: 'The text is stored as UTF-8.',
  crlf: 'The text is stored as UTF-8 and keeps its CRLF line endings.',
  hex: 'Write each byte as two hex digits. Spaces and line breaks are ignored.',
};
const UNITS_MS = { seconds: 1000, minutes: 60_000, hours: 3_600_000, days: 86_400_000 } as const;

export interface TtlChoice {
  readonly mode: 'keep' | 'none' | 'set';
  readonly amount: string;
  readonly unit: keyof typeof UNITS_MS;
}

export const NO_TTL: TtlChoice = { mode: 'none', amount: '1', unit: 'hours' };

/** Returns the TTL that the user has entered, or undefined if the mode is not `set`. */
export function enteredTtlMs({ mode, amount, unit }: TtlChoice): number | undefined {
  return mode === 'set' ? Math.max(1, Math.round(Number(amount) * UNITS_MS[unit])) : undefined;
}

export function ValueField({ draft, onChange }: { readonly draft: Draft; onChange(draft: Draft): void }): VNode {
  const id = useId();
  /** The draft that could not be converted. The message disappears when the draft changes. */
  const [rejected, setRejected] = useState<Draft | null>(null);
  const isHex = draft.format === 'hex';
  const convert = (toHex: boolean): void => {
    if (toHex === isHex) return;
    const bytes = draftToBytes(draft);
    const converted = bytes && (toHex ? hexDraft(bytes) : textDraft(bytes));
    if (converted === null) setRejected(draft);
    else onChange(converted);
  };
  return (
    <div class="key-field">
      <div class="heading">
        <label for={id}>Value</label>
        <div class="tabs">
          <button type="button" aria-pressed={!isHex} onClick={() => convert(false)}>
            Text
          </button>
          <button type="button" aria-pressed={isHex} onClick={() => convert(true)}>
            Hex
          </button>
        </div>
      </div>
      <textarea
        id={id}
        rows={12}
        aria-describedby={`${id}-hint`}
        autocomplete="off"
        autocapitalize="none"
        spellcheck={false}
        value={draft.text}
        onInput={(event) => onChange({ format: draft.format, text: event.currentTarget.value })}
      />
      <p id={`${id}-hint`} class="hint">
        {HINTS[draft.format]}
      </p>
      {rejected === draft && <Notice tone="warning">{draftToBytes(draft) === null ? INVALID_HEX : NOT_TEXT}</Notice>}
    </div>
  );
}

interface TtlFieldProps {
  readonly ttl: TtlChoice;
  /** The label of the choice that keeps the key's TTL. Without it, the mode `keep` requires another choice. */
  readonly keepLabel?: string | undefined;
  onChange(ttl: TtlChoice): void;
}

export function TtlField({ ttl, keepLabel, onChange }: TtlFieldProps): VNode {
  const id = useId();
  const mustChoose = ttl.mode === 'keep' && keepLabel === undefined;
  return (
    <div class="key-field">
      <label for={id}>Time to live</label>
      <div class="actions">
        <select
          id={id}
          required
          value={mustChoose ? '' : ttl.mode}
          onChange={(event) => onChange({ ...ttl, mode: event.currentTarget.value as TtlChoice['mode'] })}
        >
          {mustChoose && <option value="">Choose…</option>}
          {keepLabel !== undefined && <option value="keep">{keepLabel}</option>}
          <option value="none">Never expire</option>
          <option value="set">Expire after…</option>
        </select>
        {ttl.mode === 'set' && (
          <>
            <input
              type="number"
              aria-label="Amount"
              required
              min="0.001"
              max="1000000"
              step="any"
              value={ttl.amount}
              onInput={(event) => onChange({ ...ttl, amount: event.currentTarget.value })}
            />
            <select
              aria-label="Unit"
              value={ttl.unit}
              onChange={(event) => onChange({ ...ttl, unit: event.currentTarget.value as TtlChoice['unit'] })}
            >
              {Object.keys(UNITS_MS).map((unit) => (
                <option key={unit}>{unit}</option>
              ))}
            </select>
          </>
        )}
      </div>
    </div>
  );
}

export interface Saving {
  readonly isRunning: boolean;
  readonly error: ApiError | null;
  /**
   * Passes the draft's bytes to `write`, unless the draft is invalid or a write is in flight. Then opens `key`, or stays on
   * the form if it is null.
   */
  save(key: string | null, draft: Draft, write: (value: Uint8Array<ArrayBuffer>) => Promise<void>): Promise<void>;
}

/** Runs the write of a form, one at a time, and opens the key when it has been saved. */
export function useSave(): Saving {
  const [isRunning, setRunning] = useState(false);
  const [error, setError] = useState<ApiError | null>(null);
  const isShown = useRef(true);
  useEffect(
    () => () => {
      isShown.current = false;
    },
    [],
  );
  const save: Saving['save'] = async (key, draft, write) => {
    if (isRunning) return;
    const value = draftToBytes(draft);
    if (value === null) return setError(new ApiError(400, 'KV_USAGE', INVALID_HEX));
    setError(null);
    setRunning(true);
    try {
      await write(value);
      if (key === null) setRunning(false);
      else if (isShown.current) navigate(linkToKey(key), { replace: true });
    } catch (failure) {
      setError(toApiError(failure));
      setRunning(false);
    }
  };
  return { isRunning, error, save };
}
