/** The dialog before a key is deleted or restored. It checks whether the history will save the current value. */
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { HistoryDocument } from '../../documents/key-json.ts';
import { useClusterStatus } from '../cluster/cluster-status.tsx';
import { Confirm, type ConfirmProps } from '../shared/confirm.tsx';
import { ErrorNotice } from '../shared/page.tsx';
import type { Polled } from '../shared/poll.ts';
import type { StoredKey } from './key-requests.ts';
import { describeUndo } from './undo-text.ts';

interface ConfirmChangeProps extends ConfirmProps {
  readonly name: string;
  /** The value that the change replaces, or null if the key does not exist. */
  readonly replaced: StoredKey | null;
  readonly history: Polled<HistoryDocument>;
}

export function ConfirmChange({ name, replaced, history, children, ...confirm }: ConfirmChangeProps): VNode {
  const quotas = useClusterStatus().data?.status.quotas ?? [];
  // The policy may have changed since the last poll, so only a later result counts.
  const [outdated] = useState(history.data);
  useEffect(history.refresh, []);
  const { data, error } = history;
  const isLoading = replaced !== null && data === outdated && error === null;
  const isRecording = error === null ? data?.recording : undefined;
  return (
    <Confirm {...confirm} isLoading={isLoading}>
      {children}
      {replaced && (
        <>
          <p role="status">{isLoading ? 'Checking the history…' : describeUndo(name, replaced, isRecording, quotas)}</p>
          <ErrorNotice error={error} />
        </>
      )}
    </Confirm>
  );
}
