import { execFileSync } from 'node:child_process';
import test from 'ava';

function logStarts(inodeOffset: number): string[] {
  const program = `import { fstatSync } from 'node:fs';
    import { createLog } from '${new URL('../../../src/io/process/log.ts', import.meta.url)}';
    const { dev, ino } = fstatSync(1, { bigint: true });
    process.env.JOURNAL_STREAM = dev + ':' + (ino + ${inodeOffset}n);
    for (const level of ['info', 'warn', 'error', 'fatal']) createLog('info').write(level, 'event', {});`;
  return execFileSync(process.execPath, ['-e', program], { encoding: 'utf8' }).match(/^.*?{/gm) ?? [];
}

test('warnings and errors have a priority if standard output is the journal', (t) => {
  t.deepEqual(logStarts(0), ['{', '<4>{', '<3>{', '<2>{']);
});

test('the log is plain JSON if a service has redirected it', (t) => {
  t.deepEqual(logStarts(1), ['{', '{', '{', '{']);
});
