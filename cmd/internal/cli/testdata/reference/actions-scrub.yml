scrub.start: A pass of the scrub was requested.
scrub.cancel: A requested pass of the scrub was canceled.
