/** The details of one lock: its holders, its queue and its recent losses. An administrator can break it here. */

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type {
  BrokenLockDocument,
  HolderDocument,
  LockDocument,
  LockStateDocument,
  LossDocument,
  WaiterDocument,
} from '../../documents/lock-json.ts';
import type { ApiError } from '../shared/api.ts';
import { Confirm } from '../shared/confirm.tsx';
import { counted, formatCount, formatDuration } from '../shared/format.ts';
import { Badge, Card, Live, Notice, Page, Properties, Table, UserText } from '../shared/page.tsx';
import { useDocument } from '../shared/poll.ts';
import { withQuery } from '../shared/query.ts';
import { linkTo } from '../shared/route.ts';
import { may, useSession } from '../shared/session.ts';
import { Clipped, HolderName, Kind, Lease } from './parts.tsx';

const POLL_MS = 1000;
/** A node records an HTTP request as `USER@NODE (HTTP)`, and omits the user for the superuser. */
const SUPERUSER_OVER_HTTP = /^[^@\s]+ \(HTTP\)$/;

export function LockDetail({ lockKey }: { readonly lockKey: string }): VNode {
  const { user } = useSession();
  const polled = useDocument<LockStateDocument>(withQuery('locks', { key: lockKey }), POLL_MS);
  // The dialog has its own copy of the holder, so that an update neither closes it nor changes what it breaks.
  const [target, setTarget] = useState<BreakTarget | null>(null);
  const [outcome, setOutcome] = useState<BreakOutcome | null>(null);
  const onDone = (result: BreakOutcome): void => {
    setOutcome(result);
    polled.refresh();
  };
  return (
    <Page title="Lock details" actions={<a href={linkTo('locks')}>All locks</a>}>
      <p class="lock-key">
        <UserText text={lockKey} />
      </p>
      {outcome !== null && <Notice tone="ok">{describeBreak(outcome, polled.data?.losses ?? [])}</Notice>}
      <Live polled={polled}>
        {(state) => (
          <>
            <Summary state={state} />
            {state.lock && <Holders lock={state.lock} onBreak={may(user, 'admin', lockKey) ? setTarget : null} />}
            {state.lock && <Queue lock={state.lock} />}
            <Losses state={state} />
          </>
        )}
      </Live>
      {target && <BreakDialog lockKey={lockKey} target={target} onDone={onDone} onClose={() => setTarget(null)} />}
    </Page>
  );
}

function Summary({ state: { lock, partition } }: { readonly state: LockStateDocument }): VNode {
  const values = {
    [lock ? 'Kind' : 'State']: lock ? <Kind lock={lock} /> : <Badge>Not held</Badge>,
    Holders: formatCount(lock?.holderCount ?? 0),
    Waiters: formatCount(lock?.waiterCount ?? 0),
    Partition: partition,
  };
  return <Properties class="card facts lock-facts" values={values} />;
}

function Holders({ lock, onBreak }: { lock: LockDocument; onBreak: ((target: BreakTarget) => void) | null }): VNode {
  const action = onBreak ? [['Action', 'lock-action'] as const] : [];
  return (
    <Card title="Holders">
      <Table label="Holders" columns={['Client', 'Mode', 'Held for', 'Lease left', 'Token', 'Label', ...action]}>
        {lock.holders.map((holder) => (
          <tr key={`${holder.session} ${holder.flow} ${holder.token}`}>
            <th scope="row" class="lock-client">
              <HolderName holder={holder} />
              <Origin request={holder} />
            </th>
            <td>{modeText(holder)}</td>
            <td>{formatDuration(holder.heldMs)}</td>
            <td>
              <Lease holder={holder} />
            </td>
            <td>
              <code>{holder.token}</code>
            </td>
            <td>
              <Clipped text={holder.label} />
            </td>
            {onBreak && (
              <td class="lock-action">
                <button type="button" class="danger" onClick={() => onBreak(breakTarget(lock, holder))}>
                  Break…
                </button>
              </td>
            )}
          </tr>
        ))}
      </Table>
      <More shown={lock.holders.length} total={lock.holderCount} noun="holder" />
    </Card>
  );
}

function Queue({ lock: { waiters, waiterCount } }: { readonly lock: LockDocument }): VNode {
  return (
    <Card title="Queue">
      {waiterCount === 0 ? (
        <p class="hint">No client is waiting for this lock.</p>
      ) : (
        <Table label="Queue" columns={['Position', 'Client', 'Wants', 'Waited', 'Label']}>
          {waiters.map((waiter, index) => (
            <tr key={index}>
              <td>{index + 1}</td>
              <th scope="row" class="lock-client">
                <Clipped text={waiter.name} />
                <Origin request={waiter} />
              </th>
              <td>
                {modeText(waiter)} {waiter.holds !== null && <Badge>Conversion</Badge>}
              </td>
              <td>{formatDuration(waiter.waitedMs)}</td>
              <td>
                <Clipped text={waiter.label} />
              </td>
            </tr>
          ))}
        </Table>
      )}
      <More shown={waiters.length} total={waiterCount} noun="waiter" />
    </Card>
  );
}

function Losses({ state: { losses, lossesKnownMs } }: { readonly state: LockStateDocument }): VNode {
  const period = formatDuration(lossesKnownMs);
  return (
    <Card title="Recent losses">
      {losses.length > 0 && (
        <Table label="Recent losses" columns={['When', 'Client', 'Cause', 'Held for', 'Token', 'Label']}>
          {losses.map((loss, index) => (
            <tr key={index}>
              <td>{formatDuration(loss.lostMs)} ago</td>
              <th scope="row" class="lock-client">
                <Clipped text={loss.name} />
              </th>
              <td>
                <Cause loss={loss} />
              </td>
              <td>{formatDuration(loss.heldMs)}</td>
              <td>
                <code>{loss.token}</code>
              </td>
              <td>
                <Clipped text={loss.label} />
              </td>
            </tr>
          ))}
        </Table>
      )}
      <p class="hint">
        {losses.length === 0
          ? `No holder has lost this lock in the last ${period}.`
          : `The history covers the last ${period}.`}{' '}
        A normal release is not a loss.
      </p>
    </Card>
  );
}

function Cause({ loss: { cause, by, delayMs } }: { readonly loss: LossDocument }): VNode {
  const actor =
    by === '' ? (
      'an operator'
    ) : (
      <>
        {SUPERUSER_OVER_HTTP.test(by) && 'the superuser via '}
        <Clipped text={by} />
      </>
    );
  switch (cause) {
    case 'expired':
      return <>The lease expired{delayMs > 0 && `, followed by a lock-delay of ${formatDuration(delayMs)}`}</>;
    case 'closed':
      return <>The session was closed</>;
    case 'given-back':
      return <>The client could not renew its lease in time, or exceeded maxHoldMs</>;
    case 'broken':
      return <>Broken by {actor}</>;
    case 'delay-ended':
      return <>Lock-delay ended by {actor}</>;
  }
}

/** Shows where a request comes from, which distinguishes clients that have the same name. */
function Origin({ request: { from, session, flow } }: { readonly request: HolderDocument | WaiterDocument }): VNode {
  const parts = [from, session && `session ${session}`, flow > 0 && `flow ${flow}`];
  return <div class="hint">{parts.filter(Boolean).join(' · ')}</div>;
}

function More({ shown, total, noun }: { shown: number; total: number; noun: string }): VNode | null {
  if (shown >= total) return null;
  return <p class="hint">{`Showing the first ${formatCount(shown)} of ${counted(total, noun)}.`}</p>;
}

/** The requests for a semaphore can have different limits, which explains why one waits although permits seem free. */
function modeText({ mode, permits, limit }: HolderDocument | WaiterDocument): string {
  if (permits === undefined) return mode;
  return limit === undefined ? counted(permits, 'permit') : `${formatCount(permits)} of ${counted(limit, 'permit')}`;
}

interface BreakTarget {
  readonly holder: HolderDocument;
  /** The other listed holders with the same token. They were granted a shared lock together, and lose it together. */
  readonly others: readonly HolderDocument[];
  /** True if further holders, which are not listed, may have the same token. */
  readonly mayHaveMore: boolean;
}

interface BreakOutcome {
  readonly token: string;
  /** False if no client held the lock with that token any more. */
  readonly isBroken: boolean;
}

function describeBreak({ token, isBroken }: BreakOutcome, losses: readonly LossDocument[]): string {
  if (isBroken) return `The lock with token ${token} was broken.`;
  return `The holder had already ${losses.some((loss) => loss.token === token) ? 'lost' : 'released'} the lock.`;
}

interface BreakDialogProps {
  readonly lockKey: string;
  readonly target: BreakTarget;
  onDone(outcome: BreakOutcome): void;
  onClose(): void;
}

function breakTarget({ holders, holderCount }: LockDocument, holder: HolderDocument): BreakTarget {
  const others = holders.filter((other) => other !== holder && other.token === holder.token);
  return { holder, others, mayHaveMore: holderCount > holders.length };
}

/** Asks for confirmation, and then breaks a lock for the holders of one fencing token. */
function BreakDialog({ lockKey, target, onDone, onClose }: BreakDialogProps): VNode {
  const { api } = useSession();
  const { holder, others, mayHaveMore } = target;
  const { token, name, abandonedForMs } = holder;
  const onConfirm = async (): Promise<void> => {
    const path = withQuery('locks', { key: lockKey, token });
    const isBroken = await api.json<BrokenLockDocument>(path, { method: 'DELETE' }).then(
      ({ broken }) => broken.length > 0,
      (error: ApiError) => (['KV_NOT_HELD', 'KV_NOT_FOUND'].includes(error.code) ? false : Promise.reject(error)),
    );
    onDone({ token, isBroken });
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
