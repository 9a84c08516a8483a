package producttest

import "github.com/pontoon-registry/pontoon/meta/replaytest"

//test:replay-flags -product.seeds=1-3 -product.shrink=0
var _ = replaytest.Record()
