package upgrade

// upgradeRecords converts the records of the host and its containers.
func upgradeRecords(values map[string][]byte) error {
	return nil
}
