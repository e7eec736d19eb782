package jsclient

// AllowInbox takes back FailInbox, when the server has accepted the subscription on that connection.
func (c *Client) AllowInbox(connNumber int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inboxErrConn == connNumber {
		c.inboxErr = nil
	}
}
