/** A node that is given no certificate has that of the run. */
import { tlsFilesOf as asGiven } from '../../src/server/tls-options.ts';

export { tlsKinds, tlsModes } from '../../src/server/tls-options.ts';

export const tlsFilesOf: typeof asGiven = (options) =>
  asGiven(options) ?? asGiven(JSON.parse(process.env.TEST_TLS_OPTIONS as string));
