# Serves the requests of `benches/frameworks.py` with Rails's cache store. The origin is a sleep.
#
# usage: ruby rails_app.rb PORT RATE REQUESTS RESULTS
#
# A page is a fragment around four others, which it reads with `fetch_multi`. Half of its cost is theirs.

require "active_support"
require "active_support/cache"
require "active_support/core_ext/numeric"
require "active_support/notifications"
require "connection_pool"
require "json"

THREADS = 96
ROWS = 4
PAGE_BYTES = 18_000
ROW_BYTES = 3_000

port, rate, requests, results = ARGV
cache = ActiveSupport::Cache.lookup_store(
  :redis_cache_store,
  url: "redis://127.0.0.1:#{port}", pool_size: THREADS, compress: false, expires_in: 3600,
  error_handler: ->(exception:, **) { raise exception }
)
clock = -> { Process.clock_gettime(Process::CLOCK_MONOTONIC) }

# Returns the origin time and the response time in milliseconds, whether the session was lost, and the reads and misses.
handle = lambda do |line|
  key, cost_s, new_user, returning_user = line.split
  began = clock.call
  origin_s = 0.0
  renders = 0
  render = lambda do |share, size|
    renders += 1
    render_began = clock.call
    sleep(share * cost_s.to_f)
    origin_s += clock.call - render_began
    "p" * size
  end
  is_lost = returning_user != "-1" && cache.read("_session_id:#{returning_user}").nil?
  cache.fetch("views/products/show:3f9a/products/#{key}") do
    rows = Array.new(ROWS) { |row| "views/reviews/_review:7c1e/reviews/#{key}-#{row}" }
    cache.fetch_multi(*rows) { render.call(0.5 / ROWS, ROW_BYTES) }
    render.call(0.5, PAGE_BYTES)
  end
  cache.write("_session_id:#{new_user}", { "user" => "u" * 300 }) if new_user != "-1"
  lost = is_lost ? 1 : 0
  reads = (returning_user == "-1" ? 1 : 2) + (renders.zero? ? 0 : ROWS)
  [1e3 * origin_s, 1e3 * (clock.call - began), lost, reads, renders + lost]
end

Thread.abort_on_exception = true
queue = Queue.new
outcomes = []
workers = Array.new(THREADS) do
  Thread.new do
    while (request = queue.pop)
      line, number = request
      outcomes[number] = handle.call(line)
    end
  end
end
began = clock.call
File.foreach(requests).with_index do |line, number|
  sleep([0, began + number / rate.to_f - clock.call].max)
  queue << [line, number]
end
queue.close
workers.each(&:join)
File.write(results, JSON.generate(outcomes))
