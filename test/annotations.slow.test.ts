/**
 * Applies the compiler's `isolatedDeclarations` rule to everything but src/documents/, whose types are inferred from
 * valibot schemas. tsconfig.json cannot set the option, because the compiler has no way to exempt a folder.
 */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';

const cwd = fileURLToPath(new URL('..', import.meta.url));
const OPTIONS = ['--noCheck', '--isolatedDeclarations', '--pretty', 'false'];

for (const project of ['tsconfig.json', 'src/ui']) {
  test.serial(`every export outside src/documents has a type annotation in the project ${project}`, async (t) => {
    const command = ['node_modules/typescript/bin/tsc', '-p', project, ...OPTIONS];
    const { stdout } = await promisify(execFile)(process.execPath, command, { cwd }).catch((error) => error);
    const errors = (stdout as string).split('\n').filter((line) => /^\S/.test(line));
    const others = errors.filter((line) => !line.startsWith('src/documents/'));
    t.deepEqual(others, []);
    t.not(errors.length, 0, 'the compiler did not apply the rule to src/documents');
  });
}
