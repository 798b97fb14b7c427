import { execFileSync } from 'node:child_process';
import { needs } from '../../helpers/needs.ts';

const PROGRAM = `
  import { openSync } from 'node:fs';
  import * as descriptors from ${JSON.stringify(import.meta.resolve('../../../src/io/process/inherited-descriptors.ts'))};
  const opened = [openSync(process.env.NODE_EXTRA_CA_CERTS), openSync(process.execPath)];
  descriptors.rememberInheritedDescriptors();
  console.log(opened.map((fd) => descriptors.inheritedDescriptors().includes(fd)).join());`;

needs('linux')('the extra certificates that Node.js is still reading do not count as an inherited file', (t) => {
  const env = { ...process.env, NODE_EXTRA_CA_CERTS: import.meta.filename };
  const output = execFileSync(process.execPath, ['--input-type=module', '--eval', PROGRAM], { env, stdio: 'pipe' });
  t.is(`${output}`, 'false,true\n');
});
