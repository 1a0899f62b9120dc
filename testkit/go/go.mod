module gregor/gregortest

go 1.27
