/** The order of calls on a real node, with and without TLS, when a user's permissions reject some of them (R29). */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { Client, KeyvalError } from '../../../src/index.ts';
import { Certificates } from '../../../tools/certificates.ts';
import { connect, PATIENT } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';

const ANNA = { name: 'anna', read: ['own/'], write: ['own/', 'inbox/'], lock: ['own/'] };
const FORBIDDEN = 'KV_FORBIDDEN';
const KEY = 'own/{t}a';

const certificates = new Certificates();
test.after.always(() => certificates[Symbol.dispose]());

async function start(t: ExecutionContext, hasTls: boolean): Promise<{ anna: Client; admin: Client }> {
  const users = join(folderFor(t), 'users.json');
  writeFileSync(users, usersText([ANNA]));
  const { address } = await readyNode(t, { secret: 's', users, ...(hasTls && certificates.options) });
  const options = { ...PATIENT, ...(hasTls && { tls: { caFile: certificates.authority.cert } }) };
  const anna = await connect(address, { ...options, user: 'anna', password: PASSWORD });
  const admin = await connect(address, { ...options, secret: 's' });
  t.teardown(() => Promise.all([anna.close(), admin.close()]).then(() => undefined));
  return { anna, admin };
}

/** Returns the result of each call, or its error code. */
function outcomesOf(calls: readonly Promise<unknown>[]): Promise<unknown[]> {
  return Promise.all(calls.map((call) => call.catch((error: KeyvalError) => error.code)));
}

for (const hasTls of [false, true]) {
  const transport = hasTls ? 'over TLS' : 'over TCP';

  test.serial(`calls on a key stay in order when some writes are denied permission ${transport}`, async (t) => {
    const { anna } = await start(t, hasTls);
    const fence = { key: 'other/{t}', token: 1n };
    const forbidden: (() => Promise<unknown>)[] = [
      () => anna.put(KEY, '-1', { fence }),
      () => anna.put(KEY, '9'.repeat(100_000), { fence }),
      () => anna.atomic([{ incr: KEY }, { put: 'other/{t}', value: '' }]),
      () => anna.atomic([{ delete: 'other/{t}' }, { delete: KEY }]),
      () => anna.atomic([{ get: 'other/{t}' }, { delete: KEY }]),
      () => anna.atomic([{ get: KEY }, { incr: KEY }, { delete: 'other/{t}' }]),
      () => anna.getAndDelete(KEY, { fence }),
    ];
    const calls: Promise<unknown>[] = [];
    const expected: unknown[] = [];
    const call = (result: Promise<unknown>, outcome: unknown): void => {
      calls.push(result);
      expected.push(outcome);
    };
    let sum = 0n;
    // The four bits of `shape` select what surrounds the two forbidden calls.
    for (const reject of forbidden)
      for (let shape = 0; shape < 16; shape += 1) {
        call(anna.incr(KEY), ++sum);
        if (shape & 1) call(anna.get(KEY), `${sum}`);
        call(reject(), FORBIDDEN);
        if (shape & 2) call(anna.get(KEY), `${sum}`);
        if (shape & 4) call(anna.incr(KEY), ++sum);
        call(reject(), FORBIDDEN);
        if (shape & 8)
          call(
            anna.atomic([{ incr: KEY }, { incr: 'own/{t}b' }]).then((result) => result.sum),
            ++sum,
          );
      }
    call(anna.get(KEY), `${sum}`);
    t.deepEqual(await outcomesOf(calls), expected);
  });

  test.serial(`writes to a key stay in order for a user without read permission ${transport}`, async (t) => {
    const { anna, admin } = await start(t, hasTls);
    const puts: Promise<bigint>[] = [];
    const rejected: Promise<unknown>[] = [];
    for (let round = 0; round < 60; round += 1) {
      puts.push(anna.put('inbox/a', `${round}`));
      rejected.push(round % 20 === 19 ? anna.get('inbox/a') : anna.incr('inbox/a'));
    }
    t.deepEqual(new Set(await outcomesOf(rejected)), new Set([FORBIDDEN]));
    const revisions = await Promise.all(puts);
    t.deepEqual(
      revisions,
      revisions.toSorted((one, other) => Number(one - other)),
    );
    t.is(await admin.get('inbox/a'), '59');
  });

  test.serial(
    `a lock release waits for a fenced write that is queued behind a denied write ${transport}`,
    async (t) => {
      const { anna } = await start(t, hasTls);
      const fence = await anna.lock('own/{t}');
      const calls = [
        anna.incr(KEY, 1, { fence }),
        anna.atomic([{ incr: KEY }, { delete: 'other/{t}' }], { fence }),
        anna.incr(KEY, 1, { fence }),
        anna.incr(KEY, 1, { fence }),
        fence.release(),
      ];
      t.deepEqual(await outcomesOf(calls), [1n, FORBIDDEN, 2n, 3n, undefined]);
    },
  );

  test.serial(`close() waits for a write that is queued behind a denied write ${transport}`, async (t) => {
    const { anna, admin } = await start(t, hasTls);
    await anna.put(KEY, '0');
    const outcomes = outcomesOf([anna.atomic([{ incr: KEY }, { delete: 'other/{t}' }]), anna.incr(KEY)]);
    await anna.close();
    await outcomes;
    t.is(await admin.get(KEY), '1');
  });
}
