/**
 * Overrides the client defaults for `npm run test:transport -- tls`. A client without a `tls` option uses TLS and trusts the test
 * run's CA.
 */
import { tlsSettingsOf as asGiven } from '../../src/client/input/tls-options.ts';

export const tlsSettingsOf: typeof asGiven = (given, isAsked) =>
  asGiven(given ?? { caFile: JSON.parse(process.env.TEST_TLS_OPTIONS as string).tlsCa }, isAsked);
