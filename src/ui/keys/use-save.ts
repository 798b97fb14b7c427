/** Runs the write of a form, one at a time, and opens the key when it has been saved. */
import { useEffect, useRef, useState } from 'preact/hooks';
import { ApiError } from '../shared/api.ts';
import { toApiError } from '../shared/poll.ts';
import { navigate } from '../shared/route.ts';
import { INVALID_HEX } from './fields.tsx';
import { linkToKey } from './parts.tsx';
import { type Draft, draftToBytes } from './value-text.ts';

export interface Saving {
  readonly isRunning: boolean;
  readonly error: ApiError | null;
  /**
   * Passes the draft's bytes to `write`, unless the draft is invalid or a write is in flight. Then opens `key`, or stays on
   * the form if it is null.
   */
  save(key: string | null, draft: Draft, write: (value: Uint8Array<ArrayBuffer>) => Promise<void>): Promise<void>;
}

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
