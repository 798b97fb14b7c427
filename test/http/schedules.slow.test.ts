/** Operating schedules over HTTP. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { scheduleKeys } from '../../src/client/recipes/schedule-state.ts';
import { connect } from '../helpers/connect.ts';
import { FAILED_AT_MS, storeFailedSchedule } from '../helpers/failed-schedule.ts';
import { httpOf } from '../helpers/http.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';

const KEYS = scheduleKeys('job');
const CHANGES = ['pause', 'resume', 'run'].map((action) => `POST /schedules/${action}`);
const HISTORY = 'GET /schedules/history';
const USERS = [
  { name: 'owner', read: ['job/'], write: ['job/'] },
  { name: 'reader', read: [''], lock: [''], admin: [''] },
  { name: 'writer', read: ['other/'], write: [''] },
  { name: 'partial', read: [''], write: [KEYS.control] },
];

async function setUp(t: ExecutionContext) {
  const [users, secret] = [join(folderFor(t), 'users.json'), 'swordfish'];
  writeFileSync(users, usersText(USERS));
  const { address } = await readyNode(t, { partitions: 2, secret, users });
  const kv = await connect(address, { secret });
  t.teardown(() => kv.close());
  for (const name of ['job', 'job-2']) await storeFailedSchedule(kv, name, 'Error: é');
  const as = (name: string) => httpOf(address, { auth: `${name}:${PASSWORD}` });
  return { kv, as, ask: httpOf(address, { auth: `:${secret}` }) };
}

test('a user with permissions for the keys of a schedule pauses, runs and resumes it', async (t) => {
  const ask = (await setUp(t)).as('owner');
  t.deepEqual((await ask('POST /schedules/pause?name=job')).json, { name: 'job', paused: true });
  const manual = { result: 'requested', scheduledAtMs: FAILED_AT_MS };
  t.like((await ask(`POST /schedules/run?name=job&scheduledAtMs=${FAILED_AT_MS}`)).json, { manual });
  t.like(await ask('POST /schedules/run?name=job'), { status: 409, json: { code: 'KV_CONFLICT' } });
  const { json } = await ask(`${HISTORY}?name=job`);
  t.like(json, { name: 'job', failed: true, manual, runs: [{ error: 'Error: é' }] });
  t.is(typeof json.pausedAtMs, 'number');
  t.like((await ask('POST /schedules/resume?name=job')).json, { paused: false });
  t.is((await ask(`${HISTORY}?name=job`)).json.pausedAtMs, null);
});

test('a listing without a prefix has the schedules that the user may read', async (t) => {
  const { as } = await setUp(t);
  const namesOf = async (user: string): Promise<string[]> =>
    (await as(user)('GET /schedules')).json.schedules.map(({ name }: { name: string }) => name);
  t.deepEqual(await Promise.all(['owner', 'reader', 'writer'].map(namesOf)), [['job'], ['job', 'job-2'], []]);
  t.is((await as('owner')('GET /schedules?prefix=job')).status, 403);
});

test('the schedules of other users do not count towards the limit of a listing', async (t) => {
  const { kv, as } = await setUp(t);
  await Promise.all(Array.from({ length: 10_001 }, (_, at) => kv.put(scheduleKeys(`foreign-${at}`).index, '')));
  t.like((await as('owner')('GET /schedules')).json, { schedules: [{ name: 'job' }], truncated: false });
});

test('a request that is forbidden or invalid does not change a schedule', async (t) => {
  const { kv, as, ask } = await setUp(t);
  for (const line of CHANGES) {
    t.is((await as('reader')(`${line}?name=job`)).status, 403);
    t.is((await ask(`${line}?name=job`, '', { origin: 'http://other.example' })).status, 403);
    t.is((await ask(`${line}?name=job`, `{"scheduledAtMs":${FAILED_AT_MS}}`)).status, 400);
    t.is((await ask(`${line.replace('POST', 'GET')}?name=job`)).status, 405);
  }
  for (const line of [...CHANGES, HISTORY]) {
    for (const name of ['job', 'none']) t.is((await as('writer')(`${line}?name=${name}`)).status, 403);
    for (const query of ['', '?name=%ff', '?name=a%7b']) t.is((await ask(line + query)).status, 400);
    t.is((await ask(`${line}?name=none`)).status, 404);
  }
  for (const time of ['', 'x', 1_700_000_000, Number.MAX_SAFE_INTEGER])
    t.is((await ask(`POST /schedules/run?name=job&scheduledAtMs=${time}`)).status, 400);
  t.is(await kv.get(KEYS.control), null);
});

test('R24: a pause whose second write is rejected responds with 504', async (t) => {
  const { as } = await setUp(t);
  t.like(await as('partial')('POST /schedules/pause?name=job'), { status: 504, json: { code: 'KV_FORBIDDEN' } });
});

test('the routes of a schedule do not load large values, and replace a large control value', async (t) => {
  const { kv, ask } = await setUp(t);
  // This history has few enough characters to be parsed, but too many bytes to be loaded.
  const [run] = await kv.admin().scheduleHistory('job');
  const large = JSON.stringify({ runs: [{ ...run, result: 'succeeded', process: '€'.repeat(60_000) }] });
  for (const key of [KEYS.history, KEYS.control]) await kv.put(key, large);
  t.like((await ask(`${HISTORY}?name=job`)).json, { runs: [{ result: 'failed' }] });
  t.is((await ask(`POST /schedules/run?name=job&scheduledAtMs=${FAILED_AT_MS}`)).status, 200);
  t.like((await ask('GET /schedules')).json.schedules, [{ manual: { result: 'requested' } }]);
});
