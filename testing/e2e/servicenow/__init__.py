"""Tests the ServiceNow simulator with third-party clients, and the binary against it."""

# suite: part=servicenow full packages=pysnc==1.2.1,pysnow==0.7.17,aiosnow==0.6.0,aiohttp==3.14.5
