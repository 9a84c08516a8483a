webhook.update: The settings of a webhook were changed.
