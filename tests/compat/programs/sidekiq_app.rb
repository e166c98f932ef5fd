# Sidekiq with two queues, on which its server blocks with one BRPOP. The server loads this file for the job's class.
require "sidekiq"
require "timeout"

# If it is not 0, a round consists of this many plain jobs.
BATCH = Integer(ENV.fetch("APP_BATCH"))

class DoubleJob
  include Sidekiq::Worker

  def perform(key, number)
    Sidekiq.redis { |redis| redis.set(key, 2 * number) }
  end
end

class WrongResult < StandardError; end

def run_round(number)
  queues = BATCH.zero? ? %w[critical default] : ["default"] * BATCH
  keys = queues.each_with_index.map do |queue, index|
    "result:#{Process.pid}:#{index}:#{number}".tap { |key| DoubleJob.set(queue: queue).perform_async(key, number) }
  end
  # The server polls for scheduled jobs only every few seconds, so the first round alone waits for one.
  if number == 1 && BATCH.zero?
    keys << "result:#{Process.pid}:scheduled"
    DoubleJob.perform_in(0.1, keys.last, number)
  end
  timeout_s = Integer(ENV.fetch("APP_JOB_TIMEOUT_S")) + (number == 1 ? 30 : 0)
  read = -> { Sidekiq.redis { |redis| redis.mget(*keys) } }
  Timeout.timeout(timeout_s) { sleep 0.05 until read.call.all? }
  results = read.call
  raise WrongResult, "got #{results}, expected #{2 * number}" unless results.all?((2 * number).to_s)
end

unless Sidekiq.server?
  $stdout.sync = true
  ENV["REDIS_URL"] = ENV.fetch("APP_URL")
  server = 'load Gem.bin_path("sidekiq", "sidekiq")'
  spawn("ruby", "-e", server, "--", "-r", __FILE__, "-q", "critical", "-q", "default")
  1.step do |number|
    run_round(number)
    print "round ok\n"
  rescue StandardError => error
    print "round #{error.is_a?(WrongResult) ? "wrong" : "error"}: #{error.class}: #{error.message.split.join(" ")}\n"
    sleep 0.2
  end
end
