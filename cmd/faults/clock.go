//go:build faults

package faults

import (
	"time"
	_ "unsafe" // for go:linkname
)

// sdkNow is the clock that the AWS SDK uses to sign requests, correct skew and expire credentials. The SDK has no option
// to set it.
//
//go:linkname sdkNow github.com/aws/aws-sdk-go-v2/internal/sdk.NowTime
var sdkNow func() time.Time

// setSDKClock replaces the SDK's clock. Call it before the SDK is used.
func setSDKClock(now func() time.Time) { sdkNow = now }
