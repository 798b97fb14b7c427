import test from 'ava';
import { earlyKillAdvice } from '../../../src/cli/node/launcher.ts';

test('a node under pm2 warns unless the kill timeout covers a slow stop', (t) => {
  t.regex(`${earlyKillAdvice({ pm_id: '0' }, [])}`, /--kill-timeout/);
  t.regex(`${earlyKillAdvice({ pm_id: '0', kill_timeout: '5000' }, [])}`, /--kill-timeout/);
  t.is(earlyKillAdvice({ pm_id: '0', kill_timeout: '120000' }, []), null);
});

test('a node warns if npm is process 1 and runs it through a shell', (t) => {
  t.regex(`${earlyKillAdvice({}, [17, 1])}`, /exec keyval-node/);
  t.regex(`${earlyKillAdvice({}, [19, 18, 17, 1])}`, /exec keyval-node/);
  for (const parents of [[], [1], [17, 16]]) t.is(earlyKillAdvice({}, parents), null);
});
