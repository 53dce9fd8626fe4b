# Sidekiq jobs for sidekiq_driver.rb. Sidekiq keeps no results: jobs push theirs to a list.
require "sidekiq"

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
