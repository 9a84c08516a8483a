init version=10
term n=1
set_replica {id: "0123456789abcdef0123456789abcdef"}
note_replica {id: "0123456789abcdef0123456789abcdef" compared: true}
swap_stores {step: SWAP_STEP_REQUEST primary: "new" replica: "old"}
swap_stores {step: SWAP_STEP_SWITCH primary: "new" replica: "old"}
swap_stores {step: SWAP_STEP_FINISH primary: "new" replica: "old"}
swap_stores {step: SWAP_STEP_REQUEST primary: "old" replica: "new"}
swap_stores {step: SWAP_STEP_CANCEL primary: "old" replica: "new"}
