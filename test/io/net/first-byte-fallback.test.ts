import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import test from 'ava';

const source = (path: string): string => JSON.stringify(new URL(`../../../src/${path}`, import.meta.url));

test('accepted connections work if Node.js ignores the undocumented socket option `handle`', async (t) => {
  const program = `import { once } from 'node:events';
    import { syncBuiltinESMExports } from 'node:module';
    import net from 'node:net';
    const { listen } = await import(${source('io/net/acceptor.ts')});
    let ignored = 0;
    net.Socket = class extends net.Socket {
      constructor({ handle, ...options }) {
        super(options);
        if (handle) ignored += 1;
      }
    };
    syncBuiltinESMExports();
    const echo = (channel) => ({ received: (chunk) => void channel.write(chunk), drained() {}, ended() {} });
    const acceptor = await listen({ host: '127.0.0.1', port: 0 }, echo, null, null, null);
    const socket = net.connect(acceptor.address);
    for (const byte of [1, 2]) {
      socket.write(Buffer.of(byte));
      console.log((await once(socket, 'data'))[0].join(), ignored);
    }
    process.exit();`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program]);
  t.is(stdout, '1 1\n2 1\n');
});
