# Enqueues plain and scheduled Sidekiq jobs on two queues at a steady rate. The server loads this file for the job's class.
require "sidekiq"

INTERVAL_S = 0.05

def record(state, item)
  $stdout.syswrite("#{state} #{item} #{Time.now.to_f}\n")
end

class CompleteJob
  include Sidekiq::Worker

  def perform(item)
    record("completed", item)
  end
end

$stdout.sync = true
unless Sidekiq.server?
  ENV["REDIS_URL"] = ENV.fetch("APP_URL")
  spawn("ruby", "-e", 'load Gem.bin_path("sidekiq", "sidekiq")', "--", "-r", __FILE__, "-q", "critical", "-q", "default")
  1.step do |number|
    sleep INTERVAL_S
    item = "#{Process.pid}-#{number}"
    CompleteJob.set(queue: number.even? ? "critical" : "default").perform_in((number % 5).zero? ? 1 : 0, item)
    record("acknowledged", item)
  rescue StandardError => error
    print "round error: #{error.class}: #{error.message}\n"
  end
end
