/** Tests the choice of listen addresses for the nodes of `npm start`. */
import { createServer } from 'node:net';
import test from 'ava';
import { formatAddress } from '../../../src/base/address.ts';
import { nextFreePort, planAddresses, probe } from '../../../tools/cluster/addresses.ts';
import { freePortFor } from '../start/ports.ts';

test('planAddresses gives each node its own loopback IP, or its own port if the system has only 127.0.0.1', async (t) => {
  const port = await freePortFor(3);
  const { addresses, taken } = await planAddresses(3, port);
  const names = addresses.map(formatAddress);
  const hasManyAddresses = (await probe({ host: '127.0.0.3', port })) !== 'no-such-address';
  t.is(taken, null);
  t.deepEqual(
    names,
    hasManyAddresses
      ? [`127.0.0.1:${port}`, `127.0.0.2:${port}`, `127.0.0.3:${port}`]
      : [`127.0.0.1:${port}`, `127.0.0.1:${port + 1}`, `127.0.0.1:${port + 2}`],
  );
});

test('planAddresses reports an address in use, and nextFreePort finds an alternative', async (t) => {
  const port = await freePortFor(2);
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(port, '127.0.0.1', resolve));
  t.teardown(() => server.close());

  const { taken } = await planAddresses(2, port);
  t.deepEqual(taken, { host: '127.0.0.1', port });
  const other = await nextFreePort(2, port);
  t.true(other !== null && other > port);
  t.is((await planAddresses(2, other ?? 0)).taken, null);
});
