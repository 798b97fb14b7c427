/** A client that is not given the option `tls` speaks TLS, and trusts the authority of the run. */
import { tlsSettingsOf as asGiven } from '../../src/client/input/tls-options.ts';

export const tlsSettingsOf: typeof asGiven = (given, isAsked) =>
  asGiven(given ?? { caFile: JSON.parse(process.env.TEST_TLS_OPTIONS as string).tlsCa }, isAsked);
