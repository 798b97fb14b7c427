/** Asks for confirmation, and then breaks a lock for the holders of one fencing token. */
import type { VNode } from 'preact';
import type { BrokenLockDocument, HolderDocument, LockDocument } from '../../documents/lock-json.ts';
import { Confirm } from '../shared/confirm.tsx';
import { counted } from '../shared/format.ts';
import { Notice, UserText } from '../shared/page.tsx';
import { withQuery } from '../shared/query.ts';
import { useSession } from '../shared/session.ts';

export interface BreakTarget {
  readonly holder: HolderDocument;
  /** The other listed holders with the same token. They were granted a shared lock together, and lose it together. */
  readonly others: readonly HolderDocument[];
  /** True if further holders, which are not listed, may have the same token. */
  readonly mayHaveMore: boolean;
}

interface BreakDialogProps {
  readonly lockKey: string;
  readonly target: BreakTarget;
  /** Receives a sentence about the outcome. */
  onDone(outcome: string): void;
  onClose(): void;
}

export function breakTarget({ holders, holderCount }: LockDocument, holder: HolderDocument): BreakTarget {
  const others = holders.filter((other) => other !== holder && other.token === holder.token);
  return { holder, others, mayHaveMore: holderCount > holders.length };
}

export function BreakDialog({ lockKey, target, onDone, onClose }: BreakDialogProps): VNode {
  const { api } = useSession();
  const { holder, others, mayHaveMore } = target;
  const { token, name, abandonedForMs } = holder;
  const onConfirm = async (): Promise<void> => {
    const path = withQuery('locks', { key: lockKey, token });
    const { broken } = await api.json<BrokenLockDocument>(path, { method: 'DELETE' });
    onDone(
      broken.length > 0 ? `The lock with token ${token} was broken.` : 'The holder had already released the lock.',
    );
  };
  return (
    <Confirm title="Break this lock?" action="Break lock" onConfirm={onConfirm} onClose={onClose}>
      {abandonedForMs === null ? (
        <p>
          <strong>
            <UserText text={name} />
          </strong>{' '}
          will lose <UserText text={lockKey} />, which it holds with token <code>{token}</code>. A later holder is not
          affected.
        </p>
      ) : (
        <p>
          The holder has already lost <UserText text={lockKey} />. This ends its lock-delay early.
        </p>
      )}
      {others.length > 0 && (
        <p>
          It is also taken from {counted(others.length, 'other holder')} with the same token:{' '}
          <UserText text={[...new Set(others.map((other) => other.name))].join(', ')} />
        </p>
      )}
      {mayHaveMore && <p>Holders that are not listed lose the lock too if they have the same token.</p>}
      <Notice tone="warning">
        The holder may keep working until it is notified, even if another client has acquired the lock by then. Only its
        fenced writes are rejected immediately.
      </Notice>
    </Confirm>
  );
}
