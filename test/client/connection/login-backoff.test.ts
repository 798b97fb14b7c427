/** A program with outdated credentials does not use up the logins of its address. All times are simulated. */
import { Client } from '../../../src/client/client.ts';
import { waitForFirstConnection } from '../../../src/client/first-connection.ts';
import { type ConnectOptions, clientSettings } from '../../../src/client/input/options.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { ROUND_TRIP_10_MS, setAside } from '../../node/support/conditions.ts';
import { type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

const secret = Buffer.from('current');

async function setPassword(c: StoredCluster, password: string): Promise<void> {
  const passwordHash = formatHash(await hashPassword(simCrypto, password, Buffer.alloc(16, password)));
  for (const { node } of c.seats) node?.context.access.replace({ users: [{ name: 'app', passwordHash }] });
}

/** Connects a new client in the process of the default client, and returns 'ok' or the error code. */
async function logIn(
  c: StoredCluster,
  options: ConnectOptions,
  ports = c.client.dispatcher.ports,
  seats = [c.primary],
): Promise<string> {
  const client = new Client(
    clientSettings(
      seats.map(({ address }) => address),
      options,
      'worker',
    ),
    ports,
  );
  try {
    await waitForFirstConnection(client, {}, undefined);
    await client.close();
    return 'ok';
  } catch (error) {
    return (error as { code: string }).code;
  }
}

const CREDENTIALS = {
  password: (password: string) => ({ user: 'app', password }),
  secret: (text: string) => ({ secret: text }),
};

for (const [name, optionsOf] of Object.entries(CREDENTIALS))
  scenario(
    `connecting in a loop with an outdated ${name} does not lock out the current one`,
    { secret },
    async (t, c) => {
      await setPassword(c, 'current');
      for (let round = 0; round < 8; round += 1) {
        for (let count = 0; count < 60; count += 1) t.is(await logIn(c, optionsOf('outdated')), 'KV_UNAUTHORIZED');
        t.is(await logIn(c, optionsOf('current')), 'ok');
        await c.sleep(10_000);
      }
    },
  );

scenario('concurrent logins with an outdated password do not lock out the current one', { secret }, async (t, c) => {
  await setPassword(c, 'current');
  const { ports } = c.client.dispatcher;
  let hashCount = 0;
  const crypto: typeof ports.crypto = {
    ...ports.crypto,
    // Models a pool of four threads.
    async scrypt(password, salt) {
      hashCount += 1;
      await c.sleep(50 * Math.ceil(hashCount / 4));
      return ports.crypto.scrypt(password, salt);
    },
  };
  const logins = Array.from({ length: 20 }, () => logIn(c, CREDENTIALS.password('outdated'), { ...ports, crypto }));
  t.deepEqual(new Set(await Promise.all(logins)), new Set(['KV_UNAUTHORIZED']));
  t.is(await logIn(c, CREDENTIALS.password('current')), 'ok');
});

scenario('a rejected password is tried again as soon as the node has a new one', { secret }, async (t, c) => {
  await setPassword(c, 'current');
  t.is(await logIn(c, CREDENTIALS.password('next')), 'KV_UNAUTHORIZED');
  await setPassword(c, 'next');
  t.is(await logIn(c, CREDENTIALS.password('next')), 'ok');
});

for (const isSick of [false, true])
  scenario(
    `with a 10 ms round trip${isSick ? ' and a sick node' : ''}, an outdated password locks the current one out of no node`,
    { secret, ...ROUND_TRIP_10_MS },
    async (t, c) => {
      await setPassword(c, 'current');
      const { ports } = c.client.dispatcher;
      const seats = [...c.backups, c.primary];
      if (isSick) await setAside(c, c.backups[0], 200);
      for (let count = 0; count < 30; count += 1)
        t.is(await logIn(c, CREDENTIALS.password('outdated'), ports, seats), 'KV_UNAUTHORIZED');
      for (const seat of seats) t.is(await logIn(c, CREDENTIALS.password('current'), ports, [seat]), 'ok');
    },
  );
