import { putStreamed } from '../../../src/client/requests/streamed-values.ts';
import { scenario } from '../support/stored-cluster.ts';

const VALUE_BYTES = 4 * 2 ** 20;
const SETUP = { memoryBytesMax: 32 * VALUE_BYTES, isObserved: false };

scenario(
  'H7: writes of large values wait instead of failing while a restarted backup catches up',
  SETUP,
  async (t, c) => {
    const { client } = c;
    const [backup] = c.backups;
    for (let index = 0; index < 12; index += 1) await client.put(`key${index}`, 'x'.repeat(VALUE_BYTES));
    c.kill([backup]);
    await c.sleep(2000);
    c.boot([backup]);
    const chunk = Buffer.alloc(65_536);
    const source = { length: VALUE_BYTES, next: async () => chunk };
    const write = async (): Promise<void> => {
      for (let count = 0; count < 25; count += 1)
        await putStreamed(client.dispatcher, Buffer.from('key0'), source, {}, 20_000);
    };
    await t.notThrowsAsync(Promise.all([write(), write()]));
    await c.until(() => c.map.partitions[0]?.isr.length === 3);
    t.is(c.primary.node?.dataPlane.largeWrites.bytes, 0);
  },
);
