# Sidekiq jobs for test_job_queues.py. Sidekiq keeps no results: jobs push theirs to a list.
require "sidekiq"
require "sidekiq/scheduled"
require "sidekiq/job_retry"

class Double
  include Sidekiq::Job

  def perform(number)
    Sidekiq.redis { |redis| redis.lpush("results", number * 2) }
  end
end

class FailOnce
  include Sidekiq::Job

  def perform(word)
    tries = Sidekiq.redis { |redis| redis.incr("tries") }
    raise "not yet" if tries == 1
    Sidekiq.redis { |redis| redis.lpush("results", "#{word} at try #{tries}") }
  end
end

class FailForEver
  include Sidekiq::Job
  sidekiq_options retry: 0

  def perform
    raise "as asked"
  end
end

# Sidekiq adds jitter: it waits up to 5 seconds before first polling for scheduled jobs, and 15
# or more before a retry. Only these delays are overridden.
module Sidekiq
  class Scheduled::Poller
    def initial_wait; end
    def poll_interval_average(*) = 0.1
  end

  class JobRetry
    # Sidekiq 7 expects a strategy with the delay, and adds random seconds to it.
    def delay_for(*) = VERSION.to_i < 7 ? 0.2 : [:default, 0.2]
    def rand(*) = 0
  end
end
