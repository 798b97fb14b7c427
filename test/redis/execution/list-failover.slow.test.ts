/** One list that the gateways of three nodes edit during a failover, on a simulated cluster. */
import { startLoops } from '../../../tools/load.ts';
import type { RespClient, Value } from '../../../tools/resp-client.ts';
import { scenario } from '../../node/support/stored-cluster.ts';
import { codesOf, SimGateway } from '../support/simulated.ts';

/** What the clients have learned from their replies. */
class Ledger {
  readonly pushed: string[] = [];
  readonly maybePushed: string[] = [];
  readonly popped: Value[] = [];
  ambiguousPops = 0;

  async pushAndPop(redis: RespClient, element: string): Promise<void> {
    const [push, pop] = codesOf(await redis.pipeline(['RPUSH', 'list', element], ['LPOP', 'list']));
    if (push === '-AMBIGUOUS') this.maybePushed.push(element);
    else if (push !== '-CLUSTERDOWN') this.pushed.push(element);
    if (pop === '-AMBIGUOUS') this.ambiguousPops += 1;
    else if (pop !== '-CLUSTERDOWN') this.popped.push(pop as Value);
  }
}

for (const [seed, losesReplies] of [
  [2, false],
  [3, true],
] as const)
  scenario(
    `a list returns each element once through a failover${losesReplies ? ', unless its pop is AMBIGUOUS' : ''} (seed ${seed})`,
    { seed },
    async (t, c) => {
      const { primary, backups } = c;
      const gateways = [...backups, primary].map((seat) => new SimGateway(c, seat));
      const clients = await Promise.all(gateways.map((gateway) => gateway.connect()));
      const [gateway, redis] = [gateways[0] as SimGateway, clients[1] as RespClient];
      const ledger = new Ledger();
      // The backlog is long enough that the list is never empty, and that its edits are patches.
      ledger.pushed.push(...Array.from({ length: 20 }, (_, at) => `${at}`.padEnd(100, '.')));
      await redis.call('RPUSH', 'list', ...ledger.pushed);
      const loops = startLoops(3, (index, loop) => ledger.pushAndPop(clients[loop] as RespClient, `e${index}`));
      await c.until(() => ledger.popped.length > 30);

      // The primary is cut off instead of killed, so that its gateway's client also learns the outcome of each command.
      const setLinks = (to: 'cut' | 'heal'): void => {
        for (const { host } of backups) {
          c.sim.network[to](primary.host, host);
          c.sim.network[to](host, primary.host);
        }
      };
      let restoreReplies: (() => void) | undefined;
      gateway.beforeSending('ATOM', () => {
        if (losesReplies) restoreReplies = gateway.cutOff(c.seats, 'replies');
        c.sim.world.schedule(null, seed - 1, () => setLinks('cut'));
        return 0;
      });
      await c.until(() => backups.some(({ node }) => node?.context.primaries[0]?.serving));
      const before = ledger.popped.length;
      await c.until(() => ledger.popped.length > before + 30);
      await loops.stop();
      restoreReplies?.();
      setLinks('heal');

      const returned = [...ledger.popped, ...((await redis.call('LRANGE', 'list', 0, -1)) as Value[])];
      const [seen, sent] = [new Set(returned), new Set<Value>([...ledger.pushed, ...ledger.maybePushed])];
      t.is(seen.size, returned.length);
      t.deepEqual(
        returned.filter((element) => !sent.has(element)),
        [],
      );
      t.true(ledger.pushed.filter((element) => !seen.has(element)).length <= ledger.ambiguousPops);
      t.is(ledger.ambiguousPops > 0, losesReplies);
    },
  );
