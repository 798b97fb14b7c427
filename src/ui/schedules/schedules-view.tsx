/** The live table of schedules, which links to the details of each, and the Cluster view's notice of failing ones. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { ScheduleJson } from '../../documents/schedule-json.ts';
import { PrefixSelect, useStableOrder } from '../locks/parts.tsx';
import { counted, formatCount, formatDate, formatDuration } from '../shared/format.ts';
import { Empty, Live, Notice, Page, Table, UserText } from '../shared/page.tsx';
import { linkTo, navigate, type Route } from '../shared/route.ts';
import { useSession } from '../shared/session.ts';
import { isPaused, Result, State, useSchedules } from './parts.tsx';
import { ScheduleDetail } from './schedule-detail.tsx';
import { isFailing, selectSchedules, shownRun } from './schedule-list.ts';

const ROWS_MAX = 1000;

export function SchedulesView({ route }: { readonly route: Route }): VNode {
  if (route.path !== 'schedules/show') return <Overview route={route} />;
  const name = route.query.get('name') ?? '';
  return <ScheduleDetail key={name} name={name} prefix={route.query.get('prefix')} />;
}

/** Counts the failing and the overdue schedules that the user may read. It is empty if there are none. */
export function SchedulesNotice(): VNode | null {
  const { data, error } = useSchedules('');
  const link = <a href={linkTo('schedules')}>Show the schedules</a>;
  if (error !== null) return <Notice tone="info">The schedules could not be checked. {link}</Notice>;
  const failing = data?.schedules.filter(isFailing).length ?? 0;
  const overdue = data?.schedules.filter((one) => one.overdue).length ?? 0;
  if (failing + overdue === 0) return null;
  return (
    <Notice tone="warning">
      {failing > 0 && `${counted(failing, 'schedule')} ${failing === 1 ? 'has' : 'have'} failed. `}
      {overdue > 0 && `${counted(overdue, 'schedule')} ${overdue === 1 ? 'is' : 'are'} overdue. `}
      {link}
    </Notice>
  );
}

function Overview({ route }: { readonly route: Route }): VNode {
  const prefixes = ['', ...useSession().user.permissions.read];
  const prefix = route.query.get('prefix') ?? '';
  const polled = useSchedules(prefix);
  const [search, setSearch] = useState('');
  const onSelect = (chosen: string): void => navigate(linkTo('schedules', { prefix: chosen }));
  return (
    <Page title="Schedules" actions={<PrefixSelect scope={{ prefix, prefixes }} onSelect={onSelect} />}>
      <section class="card">
        <label class="schedule-search">
          Search
          <input
            type="search"
            placeholder="Name, schedule or error"
            spellcheck={false}
            value={search}
            onInput={({ currentTarget }) => setSearch(currentTarget.value)}
          />
        </label>
        <Live polled={polled}>{(list) => <Listing {...list} prefix={prefix} search={search} />}</Live>
      </section>
    </Page>
  );
}

function Listing(props: ScheduleJson<'Schedules'> & { readonly prefix: string; readonly search: string }): VNode {
  const { schedules, truncated, prefix, search } = props;
  const found = selectSchedules(schedules, search);
  const rows = useStableOrder(found.slice(0, ROWS_MAX), ({ name }) => name);
  if (schedules.length === 0 && !truncated)
    return <Empty>No schedules. Programs create them with kv.schedule().</Empty>;
  return (
    <>
      {truncated && (
        <Notice tone="warning">There are more schedules. List them by prefix with keyval schedules.</Notice>
      )}
      {found.length > ROWS_MAX && (
        <Notice tone="info">
          The table shows {formatCount(ROWS_MAX)} of {counted(found.length, 'schedule')}. Search to find the others.
        </Notice>
      )}
      {found.length === 0 ? (
        <Empty>No schedule matches the search.</Empty>
      ) : (
        <Table label="Schedules" columns={['Name', 'State', 'Result', 'Last run', 'Next run', 'Schedule', 'Error']}>
          {rows.map(([id, schedule]) => (
            <Row key={id} schedule={schedule} prefix={prefix} />
          ))}
        </Table>
      )}
    </>
  );
}

function Row({ schedule, prefix }: { readonly schedule: ScheduleJson<'schedule'>; readonly prefix: string }): VNode {
  const { name, spec, nextAtMs } = schedule;
  const run = shownRun(schedule);
  return (
    <tr class="schedule-row">
      <th scope="row">
        <a href={linkTo('schedules/show', { name, prefix })}>
          <UserText text={name} />
        </a>
      </th>
      <td>
        <State schedule={schedule} />
      </td>
      <td>
        {run ? <Result {...run} /> : '–'}{' '}
        {typeof run?.durationMs === 'number' && <span class="hint">{formatDuration(run.durationMs)}</span>}
      </td>
      <td>{formatDate(run?.scheduledAtMs)}</td>
      <td>{formatDate(isPaused(schedule) ? null : nextAtMs)}</td>
      <td>
        <UserText text={spec} />
      </td>
      <td>
        <div class="schedule-error">{run?.error ? <UserText text={run.error} /> : '–'}</div>
      </td>
    </tr>
  );
}
