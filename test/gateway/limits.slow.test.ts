/** C27: the permissions of KV.LIMIT and POST /limits, and their calls on a slow network and in a failover. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { bytesOfText } from '../../src/redis/reply.ts';
import { connect } from '../helpers/connect.ts';
import { httpOf } from '../helpers/http.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';
import { scenario } from '../node/support/stored-cluster.ts';
import { inTurn, pipelined, redisClient } from '../redis/support/clients.ts';
import { SimGateway } from '../redis/support/simulated.ts';

const DAY_MS = 86_400_000;
const RATE = `LIMIT 10 WINDOW ${DAY_MS}`;
const QUERY = `limit=10&windowMs=${DAY_MS}`;
const DISTANT = {
  network: {
    quality: { delayMs: 5, jitterMs: 0.05, bytesPerMs: 100_000, tears: 0 },
    roomBytes: 2 ** 20,
    giveUpMs: 2000,
  },
};

test.serial('all three interfaces need read for peek, and read and write for the other actions', async (t) => {
  const users = join(folderFor(t), 'users.json');
  const [own, oneId] = [['own/'], ['own/api/rate/a/']];
  const expected = { both: 'consume peek reserve settle', reader: 'peek', writer: '', narrow: 'consume peek' };
  const entries = [
    { name: 'both', read: own, write: own },
    { name: 'reader', read: own },
    { name: 'writer', write: own },
    { name: 'narrow', read: oneId, write: oneId },
  ];
  writeFileSync(users, usersText(entries), { mode: 0o600 });
  const { address } = await readyNode(t, { secret: 'swordfish', users });
  let receipt = '';
  for (const [user, permitted] of Object.entries(expected)) {
    await using kv = await connect(address, { user, password: PASSWORD });
    const limiter = kv.rateLimiter('own/api', { limit: 10, windowMs: DAY_MS });
    receipt ||= (await limiter.reserve('a')).receipt as string;
    const redis = await redisClient(t, address);
    await redis.call('AUTH', user, bytesOfText(PASSWORD));
    const request = httpOf(address, { auth: `${user}:${PASSWORD}` });
    for (const action of ['consume', 'peek', 'reserve', 'settle'] as const) {
      const call: Promise<unknown> = action === 'settle' ? limiter.settle(receipt, 1) : limiter[action]('a');
      const code = await call.then(() => 'ok').catch((error) => error.code);
      const words = { consume: '', peek: ' PEEK', reserve: ' RESERVE', settle: ` SETTLE ${receipt}` }[action];
      const [reply] = await inTurn(redis, `KV.LIMIT own/api a ${RATE} COST 1${words}`);
      const query = `id=a&${QUERY}&cost=1&action=${action}${action === 'settle' ? `&receipt=${receipt}` : ''}`;
      const { status } = await request(`POST /limits/own/api?${query}`);
      t.deepEqual(
        [code, Array.isArray(reply) ? 'ok' : `${reply}`.split(' ')[0], status],
        permitted.includes(action) ? ['ok', 'ok', 200] : ['KV_FORBIDDEN', '-NOPERM', 403],
        `${user} ${action}`,
      );
    }
    if (user === 'reader') await t.throwsAsync(limiter.reset('a'), { code: 'KV_FORBIDDEN' });
    if (user !== 'narrow') continue;
    await limiter.reset('a');
    t.like(await limiter.peek('a'), { remaining: 10 });
  }
});

for (const bucket of ['', ' BUCKET']) {
  const command = `KV.LIMIT api a LIMIT 1000 WINDOW ${100 * DAY_MS}${bucket}`;
  const remainingIn = (replies: unknown[]): unknown[] => replies.map((reply) => (reply as number[])[1]);

  scenario(`200 pipelined calls of '${command}' share their round trips of 10 ms`, DISTANT, async (t, c) => {
    const redis = await new SimGateway(c).connect();
    await inTurn(redis, command);
    const startMs = c.sim.world.nowMs;
    const lines = Array.from({ length: 200 }, (_, at) => (at % 2 === 0 ? command : `${command} RESERVE`));
    t.deepEqual(
      remainingIn(await pipelined(redis, ...lines)),
      lines.map((_, at) => 998 - at),
    );
    t.log(`${Math.round(c.sim.world.nowMs - startMs)} ms`);
    t.true(c.sim.world.nowMs - startMs < 200);
  });

  scenario(
    `another gateway settles the receipts of '${command}' once while the primary is killed`,
    {},
    async (t, c) => {
      const [first, second] = c.backups.map((seat) => new SimGateway(c, seat)) as [SimGateway, SimGateway];
      const reserved = await pipelined(await first.connect(), ...Array(50).fill(`${command} COST 10 RESERVE`));
      const lines = reserved.map((reply) => `${command} COST 4 SETTLE ${(reply as string[])[3]}`);
      const redis = await second.connect();
      await inTurn(redis, command);
      second.cutOff([c.primary], 'replies');
      const settled = pipelined(redis, ...lines);
      await c.sleep(50);
      c.kill([c.primary]);
      t.deepEqual(
        await settled,
        lines.map((_, at) => [1, 505 + 6 * at, 0]),
      );
      t.deepEqual(await pipelined(await first.connect(), ...lines), Array(50).fill([0, 799, 0]));
    },
  );
}
