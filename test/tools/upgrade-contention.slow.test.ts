/** Contended transactions and barriers with clients and nodes of the newest release. */
import { type Client, startNode } from '../../src/index.ts';
import { library, released } from '../../tools/upgrade/versions.ts';
import { connect } from '../helpers/connect.ts';
import { needs } from '../helpers/needs.ts';

const PATIENT = { timeoutMs: 60_000, connectTimeoutMs: 30_000, leaseMs: 60_000 };
const NODE = { port: 0, logLevel: 'silent', data: 'none', new: true } as const;

/** Increments a key in 40 concurrent transactions of each client, and returns the number of runs. */
async function burst(clients: readonly Client[], key: string): Promise<number> {
  let runs = 0;
  const increment = (client: Client): Promise<void> =>
    client.transaction(async (tx) => {
      runs += 1;
      tx.put(key, `${Number(await tx.get(key)) + 1}`);
    });
  await Promise.all(clients.flatMap((client) => Array.from({ length: 40 }, () => increment(client))));
  return runs;
}

needs('git-history')(
  'clients of the old and the current release can run transactions on the same key and wait at the same barrier, on a node of either release',
  async (t) => {
    t.timeout(180_000);
    await using version = await released();
    const old = await library(version);
    for (const start of [old.startNode, startNode]) {
      await using node = await start(NODE);
      await node.ready();
      await using newClient = await connect(node.address, PATIENT);
      await using oldClient = await old.connect(node.address, PATIENT);
      t.true((await burst([newClient], 'alone')) <= 3 * 40);
      await burst([newClient, oldClient], 'mixed');
      t.deepEqual(await oldClient.getMany(['alone', 'mixed']), ['40', '80']);
      // This is the gate that a participant leaves behind when it withdraws before any group has passed.
      await newClient.put('mixed/barrier{mixed}/gate/.keep', '0');
      const waits = [newClient, oldClient, oldClient, newClient, newClient, oldClient].map((client) =>
        client.barrier('mixed', 3).wait(),
      );
      await t.notThrowsAsync(Promise.all(waits));
    }
  },
);
