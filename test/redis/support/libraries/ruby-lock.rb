# Counts under a SET NX lock with a release script, through the redis gem. See workload.ts.
require 'redis'

RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0"

url, ca_file, tag, copy = ARGV
# After a timeout the gem sends the command again, and a repeated SET NX would find its own lock busy.
redis = Redis.new(url: url, ssl_params: { ca_file: ca_file }, timeout: 30)
acquire = ->(key) { redis.set(key, copy, nx: true, px: 600_000) }
release = ->(key) { redis.eval(RELEASE, keys: [key], argv: [copy]) == 1 or raise "#{key} was lost" }

$stdout.sync = true
acquire.("#{tag}:#{copy}") or raise 'a new lock is busy'
until IO.select([$stdin], nil, nil, 0.02)
  next unless acquire.("#{tag}:lock")

  count = redis.get("#{tag}:count").to_i + 1
  redis.set("#{tag}:count", count)
  release.("#{tag}:lock")
  puts count
end
raise 'a held lock was granted again' if acquire.("#{tag}:#{copy}")

release.("#{tag}:#{copy}")
