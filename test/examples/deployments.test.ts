/** Checks settings of the deployment examples whose absence shows only in production. */
import test from 'ava';
import { codeBlocks, readText } from '../helpers/manual.ts';
import { composeServices, imageEnvironment, podSettings, statefulSet } from './support/container-files.ts';

test('every deployment example uses the default store in a state directory, or names a store that merges by size', (t) => {
  const commands = ['README.md', 'docs/operations/production.md', 'docs/operations/cluster.md']
    .flatMap((page) => codeBlocks(page))
    .filter(({ code }) => /^keyval-node --peers|"peers":/m.test(code));
  t.is(commands.length, 3);
  for (const { code } of commands) {
    t.regex(code, /--data \/var\/lib\/keyval\/|"data": "\/var\/lib\/keyval\//);
    t.notRegex(code, /store/);
  }
  t.regex(JSON.parse(readText('tools/package/debian/node.json')).store, /^sqlite:\/var\/lib\/keyval\//);
  t.is(JSON.parse(readText('tools/package/debian/node.json'))['store-merge'], 'size');
  const containers = composeServices().map(([, { environment }]) => environment);
  for (const variables of [imageEnvironment(), podSettings('keyval-0', 'default').env, ...containers]) {
    t.is(variables.KEYVAL_STORE_MERGE, 'size');
    t.regex(`${variables.KEYVAL_STORE}`, /^sqlite:\/data\//);
  }
});

test('the example StatefulSet sets podManagementPolicy: Parallel and nodeTaintsPolicy: Honor', (t) => {
  t.like(statefulSet().spec, {
    podManagementPolicy: 'Parallel',
    template: { spec: { topologySpreadConstraints: [{ nodeTaintsPolicy: 'Honor' }] } },
  });
});
