/** The advice that a client gives when a partition has no primary after a restart of all nodes. */
import { SHARED_BEHIND, scenario } from '../../node/support/stored-cluster.ts';

scenario(
  "when a partition has lost all its data and there is no backing store, the client's error names the setting that restarts it without data",
  {},
  async (t, c) => {
    const clients = [c.sim.addClient().client, c.sim.addClient({ failFast: true }).client];
    await Promise.all(clients.map((kv) => kv.put('key', '')));
    await c.stop();
    c.boot();
    await c.sleep(10_000);
    for (const kv of clients) {
      await t.throwsAsync(kv.put('key', ''), { code: 'KV_NO_QUORUM' });
      await c.sleep(10);
      await t.throwsAsync(kv.put('key', ''), { code: 'KV_NO_QUORUM', message: /is lost .*settings on-loss=empty/ });
    }
  },
);

scenario(
  "when a partition is unavailable because its backing store is down, the client's error does not suggest restarting the partition without data",
  { store: SHARED_BEHIND },
  async (t, c) => {
    const kv = c.sim.addClient().client;
    await kv.put('key', '');
    await c.stop();
    c.suffer('down');
    c.boot();
    const messages: string[] = [];
    for (const timeoutMs of [500, 500, 5000, 5000])
      messages.push((await t.throwsAsync(kv.get('key', { timeoutMs }))).message);
    t.regex(messages.at(-1) ?? '', /store/);
    t.notRegex(messages.join(), /on-loss/);
  },
);
