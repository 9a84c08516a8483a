scan.request: A user requested the scan of an image, a repository or a project.
