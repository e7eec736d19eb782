package subscriber

// BriefDelay is briefDelay, for the tests of package subscriber_test.
const BriefDelay = briefDelay
