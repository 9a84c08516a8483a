image.preheat: An image was preheated on hosts, by `pontoon preheat` or by a rule.
