import test from 'ava';
import { Cron } from 'croner';
import { parseTimes, type Times } from '../../../src/client/recipes/schedule-times.ts';

/** Two hours before the clocks in Berlin go back. */
const START_MS = Date.parse('2030-10-26T23:00Z');
const AMBIGUOUS = {
  '0 9 */1 * MON': /every day.*'\*' instead of '\*\/1'/,
  '0 9 10 * */1': /every day.*'\*' instead of '\*\/1'/,
  '0 9 1-31 * MON': /instead of '1-31'/,
  '0 0 9 L * 0-6': /instead of '0-6'/,
  '0 9 */2 * MON': /crontab.*'\+MON'/,
  '0 9 10 * */2': /crontab/,
  '0 9 1-7,15-21 * 1': /node-cron.*'\+1'/,
  '0 0 9 ? * 2-6 *': /Quartz/,
  '0 0 9 ? * 6#3': /Quartz/,
  '0 0 9 ? * 6L': /Quartz/,
};
const ORDINARY = [
  ...['@weekly', '*/5 * * * *', '0 9 * * 1-5', '0 0 9 * * 1-5', '0 9 ? * 1', '0 9 */2 */3 *', '0 9 */1 * */1'],
  ...['0 0 13 * FRI', '0 9 1-7 * +MON', '0 9 10 * +*/2', '0 9 1,2,3,4,5,6,7 * MON', '0 9 LW * *', '0 0 9 15W * ?'],
  ...['0 0 9 ? * MON-FRI *', '0 0 9 ? * FRI#3', '0 0 9 ? * 1-7', '0 0 9 ? * 0-4', '0 0 9 ? * */2'],
];

const parse = (cron: string): Times => parseTimes('test', { cron, timeZone: 'Europe/Berlin' }, START_MS);

function listOccurrences(cron: string): number[] {
  const { next } = parse(cron);
  const all: number[] = [];
  while (all.length < 15) all.push(next(all.at(-1) ?? START_MS));
  return all;
}

test('a step from a number continues to the end of its field, and the spec retains its form', (t) => {
  for (const [cron, plain] of Object.entries({
    '0/5 * * * *': '*/5 * * * *',
    '5/20 2 * * *': '5-59/20 2 * * *',
    '0 0/2 * * *': '0 */2 * * *',
    '0 0 12 1/1 * ? *': '0 12 * * *',
    '0 0 2/10,5 FEB/3 *': '0 0 2,5,12,22 2,5,8,11 *',
  })) {
    t.deepEqual(listOccurrences(cron), listOccurrences(plain), cron);
    t.like(parse(cron), { spec: `${cron} Europe/Berlin`, warning: undefined });
  }
});

test('a step is rejected if its start or its size is invalid', (t) => {
  for (const cron of ['0/0 * * * *', '60/5 * * * *', '0/90 * * * *', '0/ * * * *', '0/5/2 * * * *', '0 0 0/2 * *'])
    t.throws(() => parse(cron), { code: 'KV_USAGE' }, cron);
});

test('an expression that other schedulers read differently has a warning, and an ordinary one has none', (t) => {
  for (const [cron, text] of Object.entries(AMBIGUOUS)) t.regex(parse(cron).warning ?? '', text, cron);
  for (const cron of ORDINARY) t.is(parse(cron).warning, undefined, cron);
});

test("expressions run on the same days as in version 0.3.0, which uses croner's defaults", (t) => {
  for (const cron of [...Object.keys(AMBIGUOUS), ...ORDINARY]) {
    const released = new Cron(cron, { timezone: 'Europe/Berlin' }).nextRuns(15, new Date(START_MS));
    t.deepEqual(listOccurrences(cron), released.map(Number), cron);
  }
});
