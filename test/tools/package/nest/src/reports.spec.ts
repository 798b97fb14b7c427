/** The tests of a NestJS application. The environment names the nodes, which run outside Jest. */
import { Test } from '@nestjs/testing';
import { Client } from 'keyval';
import { testCluster } from 'keyval/testing';
import { ReportsModule, ReportsService } from './reports';

jest.setTimeout(100_000);
afterEach(() => jest.useRealTimers());

test('a service writes under a lock on a real node', async () => {
  const app = await Test.createTestingModule({ imports: [ReportsModule] }).compile();
  await app.get(ReportsService).write('from Jest');
  expect(await app.get(Client).get('{report}.text')).toBe('from Jest');
  await app.close();
});

test.each(['real', 'fake'])('testCluster advances the schedule of a service, with %s timers', async (timers) => {
  if (timers === 'fake') jest.useFakeTimers();
  await using cluster = await testCluster({ now: new Date('2030-01-01'), callbackWaitMs: 100_000 });
  const kv = await cluster.client();
  expect(kv).toBeInstanceOf(Client);
  const app = await Test.createTestingModule({ imports: [ReportsModule] })
    .overrideProvider(Client)
    .useValue(kv)
    .compile();
  const ended = expect(app.get(ReportsService).countNights()).rejects.toMatchObject({ code: 'KV_CLOSED' });
  await cluster.advance(7 * 86_400_000);
  expect(await kv.get('nights')).toBe('7');
  await app.close();
  await ended;
});
