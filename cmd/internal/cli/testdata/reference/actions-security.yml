scan.complete: The first or a requested scan of an image has ended. Recorded only if a webhook subscribes to it.
scan.request: A user requested the scan of an image, a repository or a project.
