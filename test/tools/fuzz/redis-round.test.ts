import test from 'ava';
import { Prng } from '../../../src/base/prng.ts';
import type { ConnectionCommand } from '../../../src/redis/commands/command.ts';
import { commandOf } from '../../../src/redis/commands/table.ts';
import { CommandSource } from '../../../tools/fuzz/redis/commands.ts';
import { nameOf } from '../../../tools/fuzz/redis/compare.ts';
import { planRound } from '../../../tools/fuzz/redis/round.ts';
import { unwrap } from '../../../tools/fuzz/redis/scripts.ts';

test('the comparison with Redis generates every data command alone, pipelined, in a block and in a script', (t) => {
  const names = (commandOf('command') as ConnectionCommand).serve(undefined as never, ['command', 'list']) as string[];
  const wanted = names.filter((name) => commandOf(name)?.form !== 'connection' && !name.startsWith('kv.'));
  const formsOf = (name: string): string[] => [
    'alone',
    'pipelined',
    'block',
    ...(name.startsWith('eval') ? [] : ['script']),
  ];
  const missing = new Set(wanted.flatMap((name) => formsOf(name).map((form) => `${name} ${form}`)));
  for (let round = 0; round < 2000 && missing.size > 0; round += 1) {
    let isInBlock = false;
    for (const { commands } of planRound(new CommandSource(new Prng(round), 'tag', 0)))
      for (const args of commands) {
        if (/^(?:multi|exec|discard)$/.test(nameOf(args))) isInBlock = nameOf(args) === 'multi';
        const form = commands.length === 1 ? 'alone' : 'pipelined';
        missing.delete(`${nameOf(args)} ${isInBlock ? 'block' : form}`);
        if (unwrap(args) !== args) missing.delete(`${nameOf(unwrap(args))} script`);
      }
  }
  t.true(wanted.includes('get'));
  t.deepEqual([...missing], []);
});
