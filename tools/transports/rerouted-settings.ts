/**
 * Overrides the client settings in test runs, so that clients connect over WebSocket or through a TCP relay. Tests that
 * configure their own routing are left unchanged.
 */
import { isWebSocketEndpoint } from '../../src/base/endpoint.ts';
import { clientSettings as asGiven } from '../../src/client/input/options.ts';
import { requestRelay } from './relays.ts';

export * from '../../src/client/input/options.ts';

export const clientSettings: typeof asGiven = (given, options, defaultName) => {
  const settings = asGiven(given, options, defaultName);
  if (options.directRouting !== undefined || settings.endpoints.some(isWebSocketEndpoint)) return settings;
  const endpoints =
    process.env.TEST_TRANSPORT === 'relay'
      ? [requestRelay(process.env.TEST_RELAY_FOLDER as string, settings.endpoints)]
      : settings.endpoints.map((address) => `ws://${address}/`);
  return { ...settings, endpoints, directRouting: false };
};
