/**
 * The details of one schedule with its recent runs. A user who may write its keys can pause, resume and run it here.
 */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { ScheduleJson } from '../../documents/schedule-json.ts';
import { Confirm } from '../shared/confirm.tsx';
import { formatDate, formatDuration } from '../shared/format.ts';
import { Card, ErrorNotice, Live, Notice, Page, Properties, UserText } from '../shared/page.tsx';
import { useDocument } from '../shared/poll.ts';
import { withQuery } from '../shared/query.ts';
import { linkTo } from '../shared/route.ts';
import { may, useSession } from '../shared/session.ts';
import { hasPendingRun, isPaused, Result, State } from './parts.tsx';

const POLL_MS = 2000;
const ACTIONS = {
  pause: {
    path: 'schedules/pause',
    label: 'Pause',
    title: 'Pause this schedule?',
    effect:
      'No occurrence or retry starts until you resume it, and a manual run that has not started is cancelled. A run in progress continues.',
  },
  withdraw: {
    path: 'schedules/pause',
    label: 'Withdraw',
    title: 'Withdraw the request?',
    effect: 'The manual run is cancelled unless it has started. The schedule stays paused.',
  },
  resume: {
    path: 'schedules/resume',
    label: 'Resume',
    title: 'Resume this schedule?',
    effect: 'The latest missed occurrence runs now, if there is one and maxLateMs allows it.',
  },
  run: {
    path: 'schedules/run',
    label: 'Run',
    title: 'Run this schedule?',
    effect: 'One attempt starts when no other run is in progress, even if the schedule is paused.',
  },
} as const;

interface Action {
  readonly kind: keyof typeof ACTIONS;
  readonly scheduledAtMs?: number;
}

interface PartProps {
  readonly schedule: ScheduleJson<'ScheduleHistory'>;
  /** Opens the dialog of an action. It is null if the user may not change the schedule. */
  readonly onAction: ((action: Action) => void) | null;
}

export function ScheduleDetail({ name, prefix }: { name: string; prefix: string | undefined }): VNode {
  const { api, user } = useSession();
  const polled = useDocument<ScheduleJson<'ScheduleHistory'>>(withQuery('schedules/history', { name }), POLL_MS);
  // The dialog has its own copy of the action, so that an update does not change what it confirms.
  const [action, setAction] = useState<Action | null>(null);
  const onAction = may(user, 'write', `${name}/schedule`) ? setAction : null;
  const send = ({ kind, scheduledAtMs }: Action): Promise<unknown> =>
    api.json(withQuery(ACTIONS[kind].path, { name, scheduledAtMs }), { method: 'POST' }).finally(polled.refresh);
  return (
    <Page title="Schedule details" actions={<a href={linkTo('schedules', { prefix })}>All schedules</a>}>
      <p class="lock-key">
        <UserText text={name} />
      </p>
      {polled.error?.code === 'KV_NOT_FOUND' ? (
        <ErrorNotice error={polled.error} />
      ) : (
        <Live polled={polled}>
          {(schedule) => (
            <>
              <Summary schedule={schedule} onAction={onAction} />
              <Runs schedule={schedule} onAction={hasPendingRun(schedule) ? null : onAction} />
            </>
          )}
        </Live>
      )}
      {action && (
        <Confirm
          title={ACTIONS[action.kind].title}
          action={ACTIONS[action.kind].label}
          onConfirm={() => send(action)}
          onClose={() => setAction(null)}
        >
          <p>
            <UserText text={name} />
            {action.kind === 'run' &&
              ` will run for ${action.scheduledAtMs === undefined ? 'the current time' : formatDate(action.scheduledAtMs)}.`}
          </p>
          <p>{ACTIONS[action.kind].effect}</p>
          {action.kind === 'run' && action.scheduledAtMs === undefined && polled.data?.failed && (
            <Notice tone="warning">This does not repeat the failed occurrence. Use Run again for that.</Notice>
          )}
        </Confirm>
      )}
    </Page>
  );
}

function Summary({ schedule, onAction }: PartProps): VNode {
  const { spec, pausedAtMs, nextAtMs, manual } = schedule;
  const toggle = isPaused(schedule) ? 'resume' : 'pause';
  const values = {
    State: <State schedule={schedule} />,
    Schedule: <UserText text={spec} />,
    [isPaused(schedule) ? 'Paused since' : 'Next run']: formatDate(pausedAtMs ?? nextAtMs),
    ...(manual && { 'Last manual run': <Result {...manual} /> }),
  };
  return (
    <section class="card">
      <Properties class="facts" values={values} />
      {manual?.result === 'requested' && (
        <Notice tone="info">
          A run for {formatDate(manual.scheduledAtMs)} is requested. One of the schedule's processes starts it when no
          other run is in progress.
        </Notice>
      )}
      {onAction === null ? (
        <p class="hint">
          Pausing, resuming or running this schedule needs the write permission for{' '}
          <UserText text={`${schedule.name}/`} />, which your user lacks.
        </p>
      ) : (
        <div class="actions">
          <button type="button" onClick={() => onAction({ kind: toggle })}>
            {ACTIONS[toggle].label}…
          </button>
          {!hasPendingRun(schedule) && (
            <button type="button" onClick={() => onAction({ kind: 'run' })}>
              Run now…
            </button>
          )}
          {manual?.result === 'requested' && isPaused(schedule) && (
            <button type="button" onClick={() => onAction({ kind: 'withdraw' })}>
              Withdraw request…
            </button>
          )}
        </div>
      )}
    </section>
  );
}

/** Shows the recent runs. They are a list and not a table, so that a long error is readable in a narrow window. */
function Runs({ schedule: { runs }, onAction }: PartProps): VNode {
  const isRepeatable = (run: ScheduleJson<'run'>): boolean => {
    const attempts = runs.filter(({ scheduledAtMs }) => scheduledAtMs === run.scheduledAtMs);
    return attempts[0] === run && attempts.every(({ result }) => result === 'failed');
  };
  return (
    <Card title="Recent runs">
      {runs.length === 0 && <p class="hint">This schedule has not run yet.</p>}
      {runs.map((run) => (
        <article key={`${run.scheduledAtMs} ${run.attempt} ${run.startedAtMs}`} class="schedule-run">
          <div class="heading">
            <strong>
              {formatDate(run.scheduledAtMs)} <Result {...run} />
            </strong>
            {onAction && isRepeatable(run) && (
              <button type="button" onClick={() => onAction({ kind: 'run', scheduledAtMs: run.scheduledAtMs })}>
                Run again…
              </button>
            )}
          </div>
          <p class="hint">
            {describeAttempt(run)}
            {run.process !== null && (
              <>
                {' '}
                · <UserText text={run.process} />
              </>
            )}
          </p>
          {run.error !== null && <UserText text={run.error} />}
        </article>
      ))}
    </Card>
  );
}

function describeAttempt({ attempt, manual, startedAtMs, durationMs }: ScheduleJson<'run'>): string {
  if (attempt === 0) return 'Not started';
  const started = startedAtMs !== null && `started ${formatDate(startedAtMs)}`;
  const took = durationMs !== null && `took ${formatDuration(durationMs)}`;
  return [`Attempt ${attempt}`, manual && 'manual', started, took].filter(Boolean).join(' · ');
}
