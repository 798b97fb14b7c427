/** The live table of schedules. */
import type { VNode } from 'preact';
import type { SchedulesDocument } from '../../documents/schedule-json.ts';
import { Clipped, PrefixSelect } from '../locks/parts.tsx';
import { formatDuration } from '../shared/format.ts';
import { Badge, Empty, Live, Notice, Page, Table } from '../shared/page.tsx';
import { useDocument } from '../shared/poll.ts';
import { withQuery } from '../shared/query.ts';
import { linkTo, navigate, type Route } from '../shared/route.ts';
import { useSession } from '../shared/session.ts';

const POLL_MS = 5000;
const TONES = { running: 'info', succeeded: 'ok', failed: 'danger' } as const;
const dates = new Intl.DateTimeFormat('en', { dateStyle: 'medium', timeStyle: 'long', hourCycle: 'h23' });

export function SchedulesView({ route }: { readonly route: Route }): VNode {
  const prefixes = useSession().user.permissions.read;
  const prefix = route.query.get('prefix') ?? prefixes[0] ?? '';
  const polled = useDocument<SchedulesDocument>(withQuery('schedules', { prefix: prefix || undefined }), POLL_MS);
  const onSelect = (chosen: string): void => navigate(linkTo('schedules', { prefix: chosen }));
  return (
    <Page title="Schedules" actions={<PrefixSelect scope={{ prefix, prefixes }} onSelect={onSelect} />}>
      <section class="card">
        <Live polled={polled}>{(list) => <Listing {...list} />}</Live>
      </section>
    </Page>
  );
}

function Listing({ schedules, truncated }: SchedulesDocument): VNode {
  if (schedules.length === 0 && !truncated)
    return <Empty>No schedules. Programs create them with kv.schedule().</Empty>;
  return (
    <>
      {truncated && <Notice tone="warning">There are more schedules. List them with keyval schedules --limit.</Notice>}
      <Table label="Schedules" columns={['Name', 'Result', 'Last run', 'Next run', 'Schedule', 'Error']}>
        {schedules.map(({ name, spec, last, nextAtMs, overdue }) => (
          <tr key={name}>
            <th scope="row">
              <Clipped text={name} />
            </th>
            <td>
              {last ? <Badge tone={TONES[last.result]}>{last.result}</Badge> : '–'}{' '}
              {typeof last?.durationMs === 'number' && <span class="hint">{formatDuration(last.durationMs)}</span>}
            </td>
            <td>{last ? dates.format(last.scheduledAtMs) : '–'}</td>
            <td>
              {nextAtMs === null ? '–' : dates.format(nextAtMs)} {overdue && <Badge tone="warning">overdue</Badge>}
            </td>
            <td>
              <Clipped text={spec} />
            </td>
            <td>
              <Clipped text={last?.error ?? ''} />
            </td>
          </tr>
        ))}
      </Table>
    </>
  );
}
