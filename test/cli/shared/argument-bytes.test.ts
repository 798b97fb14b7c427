/** Tests the recovery of arguments and variables that Node.js has decoded with U+FFFD. */
import test from 'ava';
import { exactArguments } from '../../../src/cli/shared/argument-bytes.ts';
import { decodeLosslessly, encodeLosslessly } from '../../../src/cli/shared/raw-bytes.ts';
import { refusal } from '../../helpers/refusal.ts';

const latin1 = (...texts: string[]): Buffer[] => texts.map((text) => Buffer.from(text, 'latin1'));
const GENUINE = '\xef\xbf\xbd';

test('arbitrary bytes survive decodeLosslessly followed by encodeLosslessly', (t) => {
  for (const bytes of latin1('', 'a', '\xc3\xa9', '\xc3\xa9\xff', '\xed\xb3\xbc', '\xef\xbb\xbfa', '\0\x80', GENUINE))
    t.deepEqual(encodeLosslessly(decodeLosslessly(bytes)), bytes);
});

test('exactArguments recovers the bytes that Node.js replaced with U+FFFD in argv, and keeps a real U+FFFD', (t) => {
  const read = (): Buffer[] => latin1('node', '--no-warnings', 'keyval.js', 'm\xfc', '', GENUINE);
  t.deepEqual(exactArguments(['m\ufffd', '', '\ufffd'], {}, read), ['m\udcfc', '', '\ufffd']);
});

test('an argument that contains U+FFFD is rejected if its original bytes cannot be determined', (t) => {
  for (const originals of [[], latin1('another title')])
    t.regex(
      refusal(() => exactArguments(['get', '\ufffd'], {}, () => originals)),
      /^KV_USAGE: argument 2 .* not available/,
    );
  const underNpx = { npm_lifecycle_event: 'npx' };
  t.regex(
    refusal(() => exactArguments(['\ufffd'], underNpx, () => latin1(GENUINE))),
    /as npm and npx do/,
  );
  t.deepEqual(
    exactArguments(['\ufffd'], underNpx, () => latin1('\xff')),
    ['\udcff'],
  );
});

test('a KEYVAL_* environment variable with invalid UTF-8 is rejected without printing its value', (t) => {
  const environment = { KEYVAL_PASSWORD: 'swordfish\ufffd', OTHER: '\ufffd' };
  t.is(
    refusal(() => exactArguments([], environment, () => latin1('KEYVAL_PASSWORD=swordfish\xe9'))),
    'KV_USAGE: KEYVAL_PASSWORD is not valid UTF-8; convert its value to UTF-8',
  );
  t.deepEqual(
    exactArguments([], environment, () => latin1(`KEYVAL_PASSWORD=swordfish${GENUINE}`, 'OTHER=\xff')),
    [],
  );
});
