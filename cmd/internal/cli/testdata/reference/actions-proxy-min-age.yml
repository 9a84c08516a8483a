proxy.release: An admin released an image before it reached the minimum age of its pull-through cache.
