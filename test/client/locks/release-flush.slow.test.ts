/** An awaited release has left the process, so a blocking step that follows does not keep the lock. */
import { Socket } from 'node:net';
import test from 'ava';
import { Certificates } from '../../../tools/certificates.ts';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';

const certificates = new Certificates();
test.after.always(() => certificates[Symbol.dispose]());

for (const hasTls of [false, true])
  test.serial(
    `concurrent releases reach the socket in one write before they resolve, ${hasTls ? 'with' : 'without'} TLS`,
    async (t) => {
      const { address } = await readyNode(t, hasTls ? certificates.options : {});
      const kv = await connect(address, hasTls ? { tls: { caFile: certificates.authority.cert } } : {});
      const { write } = Socket.prototype;
      t.teardown(() => {
        Socket.prototype.write = write;
        return kv.close();
      });
      const batches: number[] = [];
      Socket.prototype.write = function (this: Socket, ...args: Parameters<typeof write>) {
        const releases = Buffer.from(args[0]).toString('latin1').split('ULKK').length - 1;
        if (releases > 0) batches.push(releases);
        return write.apply(this, args);
      } as typeof write;

      const locks = await Promise.all(Array.from({ length: 22 }, (_, index) => kv.lock(`lock${index}`)));
      await Promise.race(locks.splice(0, 20).map((lock) => lock.release()));
      t.deepEqual(batches, [20]);
      for (const lock of locks) await lock.release();
      t.deepEqual(batches, [20, 1, 1]);
      await kv.lock(['a', 'b'], () => undefined);
      t.deepEqual(batches, [20, 1, 1, 2]);
    },
  );
