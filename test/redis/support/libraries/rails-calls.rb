# Calls the methods of Rails's cache. See caches.ts.
require 'json'
require 'active_support'
require 'active_support/cache'
require 'active_support/cache/redis_cache_store'
require 'active_support/notifications'

output = Mutex.new
$stdout.sync = true
$stdin.each_line do |line|
  id, method, args = JSON.parse(line)
  # Each call has its own connection. By default, Rails gives up after 1 s, which a failover can exceed.
  cache = ActiveSupport::Cache.lookup_store(:redis_cache_store, url: ARGV[0], read_timeout: 30)
  args[1] = args[1].transform_keys(&:to_sym) if args[1].is_a?(Hash)
  Thread.new do
    reply = begin
      # Only fetch_multi uses the block, for the missing keys.
      { id: id, result: cache.public_send(method, *args) { 'new' } }
    rescue StandardError => e
      { id: id, error: e.full_message }
    end
    output.synchronize { puts JSON.generate(reply) }
  end
end
