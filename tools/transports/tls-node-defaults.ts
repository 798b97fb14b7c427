/**
 * Overrides the node defaults for `npm run test:transport -- tls`. A node without its own certificate uses the test run's
 * certificate.
 */
import { tlsFilesOf as asGiven } from '../../src/server/tls-options.ts';

export const tlsFilesOf: typeof asGiven = (options) =>
  asGiven(options) ?? asGiven(JSON.parse(process.env.TEST_TLS_OPTIONS as string));
