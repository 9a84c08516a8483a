credentials.import: Credentials were imported from Harbor. New and revoked users and secrets have their own records.
