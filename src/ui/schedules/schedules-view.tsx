/** The live table of schedules, which links to the details of each. */
import type { VNode } from 'preact';
import type { ScheduleJson } from '../../documents/schedule-json.ts';
import { Clipped, PrefixSelect } from '../locks/parts.tsx';
import { formatDate, formatDuration } from '../shared/format.ts';
import { Empty, Live, Notice, Page, Table } from '../shared/page.tsx';
import { useDocument } from '../shared/poll.ts';
import { withQuery } from '../shared/query.ts';
import { linkTo, navigate, type Route } from '../shared/route.ts';
import { useSession } from '../shared/session.ts';
import { isPaused, Result, State } from './parts.tsx';
import { ScheduleDetail } from './schedule-detail.tsx';

const POLL_MS = 5000;

export function SchedulesView({ route }: { readonly route: Route }): VNode {
  if (route.path !== 'schedules/show') return <Overview route={route} />;
  const name = route.query.get('name') ?? '';
  return <ScheduleDetail key={name} name={name} prefix={route.query.get('prefix')} />;
}

function Overview({ route }: { readonly route: Route }): VNode {
  const prefixes = useSession().user.permissions.read;
  const prefix = route.query.get('prefix') ?? prefixes[0] ?? '';
  const polled = useDocument<ScheduleJson<'Schedules'>>(
    withQuery('schedules', { prefix: prefix || undefined }),
    POLL_MS,
  );
  const onSelect = (chosen: string): void => navigate(linkTo('schedules', { prefix: chosen }));
  return (
    <Page title="Schedules" actions={<PrefixSelect scope={{ prefix, prefixes }} onSelect={onSelect} />}>
      <section class="card">
        <Live polled={polled}>{(list) => <Listing {...list} prefix={prefix} />}</Live>
      </section>
    </Page>
  );
}

function Listing({ schedules, truncated, prefix }: ScheduleJson<'Schedules'> & { readonly prefix: string }): VNode {
  if (schedules.length === 0 && !truncated)
    return <Empty>No schedules. Programs create them with kv.schedule().</Empty>;
  return (
    <>
      {truncated && <Notice tone="warning">There are more schedules. List them with keyval schedules --limit.</Notice>}
      <Table label="Schedules" columns={['Name', 'State', 'Result', 'Last run', 'Next run', 'Schedule', 'Error']}>
        {schedules.map((schedule) => (
          <Row key={schedule.name} schedule={schedule} prefix={prefix} />
        ))}
      </Table>
    </>
  );
}

function Row({ schedule, prefix }: { readonly schedule: ScheduleJson<'schedule'>; readonly prefix: string }): VNode {
  const { name, spec, last, nextAtMs } = schedule;
  return (
    <tr>
      <th scope="row">
        <a href={linkTo('schedules/show', { name, prefix })}>
          <Clipped text={name} />
        </a>
      </th>
      <td>
        <State schedule={schedule} />
      </td>
      <td>
        {last ? <Result result={last.result} /> : '–'}{' '}
        {typeof last?.durationMs === 'number' && <span class="hint">{formatDuration(last.durationMs)}</span>}
      </td>
      <td>{formatDate(last?.scheduledAtMs)}</td>
      <td>{formatDate(isPaused(schedule) ? null : nextAtMs)}</td>
      <td>
        <Clipped text={spec} />
      </td>
      <td>
        <Clipped text={last?.error ?? ''} />
      </td>
    </tr>
  );
}
