/** The validated node options for the HTTP API. */
export interface HttpSettings {
  readonly hosts: readonly string[];
  readonly origins: readonly string[];
  readonly prefixDelete: 'path' | 'explicit';
  readonly ui: boolean;
}
