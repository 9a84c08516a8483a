package admin

import "github.com/pontoon-registry/pontoon/meta/replaytest"

var _ = replaytest.Record()
