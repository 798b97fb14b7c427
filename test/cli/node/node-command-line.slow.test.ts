import { spawnSync } from 'node:child_process';
import test from 'ava';

const source = new URL('../../../src/cli/node/node-command-line.ts', import.meta.url);

test('KEYVAL_ADDRESS_SECONDS delays a configuration error only if the machine lacks the address', (t) => {
  // The program only reads the configuration, so it starts no node even on a machine that has this address.
  const program = `import { nodeCommandLine } from '${source}';
    for (const option of ['--listen=198.51.100.1', '--peers=198.51.100.1', '--max-memory=1K'])
      await nodeCommandLine([option, '--insecure'], { KEYVAL_ADDRESS_SECONDS: '1' }).catch((e) => console.error(e.code));`;
  const { stderr } = spawnSync(process.execPath, ['-e', program], { encoding: 'utf8' });
  t.is(stderr.match(/waiting 1 s|KV_\w+/g)?.join(), 'waiting 1 s,KV_USAGE,waiting 1 s,KV_USAGE,KV_USAGE', stderr);
});
