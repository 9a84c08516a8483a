package job

import "errors"

// ErrPostponed means that another copy of the cluster may need the objects that a job would delete. It is no failure of the job.
var ErrPostponed = errors.New("nothing is deleted for now")
