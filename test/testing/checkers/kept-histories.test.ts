/**
 * Checks the example histories. Each one in histories/bad must violate the rule that its note names, and each one in
 * histories/good must be linearizable.
 */

import { readdirSync, readFileSync } from 'node:fs';
import test from 'ava';
import { judgeHistory } from '../../../src/testing/checkers/index.ts';
import { type Rule, rules } from '../../../src/testing/checkers/rules.ts';

const root = new URL('histories/', import.meta.url);

/** The note in the first line of an example history. */
interface Note {
  readonly t: 'note';
  /** What is wrong with the history. `rule` is the rule that the checker must report. */
  readonly wrong?: string;
  readonly rule?: Rule;
  /** Why the history is valid although it may look wrong. */
  readonly right?: string;
}

interface Kept {
  readonly name: string;
  readonly path: string;
  readonly note: Note;
}

function kept(folder: 'bad' | 'good'): Kept[] {
  const files = readdirSync(new URL(`${folder}/`, root));
  return files.map((file) => {
    const path = new URL(`${folder}/${file}`, root).pathname;
    const [first = ''] = readFileSync(path, 'utf8').split('\n');
    return { name: file.replace('.ndjson', ''), path, note: JSON.parse(first) as Note };
  });
}

for (const { name, path, note } of kept('bad')) {
  test(`the linearizability checker reports the expected violation in the example history bad/${name}`, (t) => {
    const { verdict, violations } = judgeHistory(path);
    t.is(verdict, 'violation', note.wrong);
    t.deepEqual(
      violations.map(({ rule }) => rule),
      [note.rule as Rule],
      violations[0]?.why,
    );
    t.true((violations[0]?.operations.length ?? 0) > 0, 'a violation lists its operations');
  });
}

for (const { name, path, note } of kept('good')) {
  test(`the linearizability checker accepts the example history good/${name}`, (t) => {
    const { verdict, violations } = judgeHistory(path);
    t.is(verdict, 'linearizable', `${note.right} ${violations[0]?.rule}: ${violations[0]?.why}`);
  });
}

test('for every kind of violation that the linearizability checker can report, there is an example history that contains it', (t) => {
  const broken = new Set(kept('bad').map(({ note }) => note.rule));
  t.deepEqual(
    Object.keys(rules).filter((rule) => !broken.has(rule as Rule)),
    [],
  );
});
