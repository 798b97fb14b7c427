/** Server-sent events and transactions over HTTP while a node of a cluster is killed. */

import test from 'ava';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';
import { httpOf } from '../helpers/http.ts';
import { servingCluster } from '../helpers/process-cluster.ts';
import { EventReader } from './support/event-reader.ts';

const TAGS = [...'abcdefghijklmnop'];

test('C18: watch streams neither miss nor repeat a change when a primary or the serving node dies', async (t) => {
  const cluster = await servingCluster(t, await reservePort(), { args: ['--partitions', '8'] });
  const [doomed, survivor] = cluster.endpoints as [string, string];
  const open = async (address: string, headers = {}) =>
    (await EventReader.open(t, `http://${address}/kv/n/?watch`, { headers })).synced();
  const [cut, steady] = await Promise.all([open(doomed), open(survivor)]);
  const ask = httpOf(survivor);
  const sums = new Map<string, number>();
  const increment = (tag: string): Promise<void> =>
    until(async () => {
      const { status, json } = await ask(
        'POST /atomic',
        JSON.stringify([{ incr: `n/{${tag}}1` }, { incr: `n/{${tag}}2` }]),
      );
      if (status === 200) sums.set(tag, Number(json.sum));
      return status === 200;
    });
  const write = (rounds: number) =>
    Promise.all(
      TAGS.map(async (tag) => {
        for (let round = 0; round < rounds; round += 1) await increment(tag);
      }),
    );

  await write(3);
  await Promise.all([write(10), until(() => cut.changes.length > 8 * TAGS.length).then(() => cluster.node(0).kill())]);
  await cut.closed;
  await write(3);
  const resumed = await open(survivor, { 'last-event-id': cut.lastId });
  const total = 2 * [...sums.values()].reduce((one, other) => one + other);
  await until(() => steady.changes.length >= total && cut.changes.length + resumed.changes.length >= total);

  for (const events of [steady.events, [...cut.events, ...resumed.events]]) {
    t.is(events.filter(({ name }) => name === 'reset').length, 1);
    t.true(events.every(({ data }) => (data.events ?? []).length % 2 === 0));
    const changes = events.flatMap(({ data }) => data.events ?? []);
    for (const [tag, sum] of sums) {
      const values = changes.filter(({ key }) => key.startsWith(`n/{${tag}}`)).map(({ value }) => Number(value));
      t.deepEqual(
        values,
        Array.from({ length: 2 * sum }, (_, index) => 1 + Math.floor(index / 2)),
      );
    }
  }
});
